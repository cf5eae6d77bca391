from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("gossip", "0007_damaged"),
    ]

    operations = [
        migrations.CreateModel(
            name="HashBlockRow",
            fields=[
                ("id", models.BigAutoField(primary_key=True, serialize=False)),
                (
                    "signed",
                    models.BooleanField(help_text="Whole tombstones as JSON, instead of hashes."),
                ),
                ("checksum", models.BigIntegerField(help_text="CRC-32 of the kind and content.")),
                ("content", models.BinaryField()),
            ],
            options={
                "db_table": "gossip_hash_block",
                "default_permissions": (),
            },
        ),
    ]
