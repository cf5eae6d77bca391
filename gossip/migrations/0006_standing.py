from django.db import migrations, models

from gossip.migrations._operations import CreateModelIfMissing


class Migration(migrations.Migration):
    dependencies = [
        ("gossip", "0005_history"),
    ]

    operations = [
        CreateModelIfMissing(
            name="StandingRow",
            fields=[
                ("part", models.TextField(primary_key=True, serialize=False)),
                ("content", models.BinaryField(help_text="JSON.")),
                ("checksum", models.BigIntegerField(help_text="CRC-32 of the content.")),
            ],
            options={
                "db_table": "gossip_standing",
                "default_permissions": (),
            },
        ),
    ]
