from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("gossip", "0008_hash_blocks"),
    ]

    # Existing rows keep NULL, because filling them in would rewrite the whole table.
    operations = [
        migrations.AddField(
            model_name="entryrow",
            name="checksum",
            field=models.BigIntegerField(
                editable=False,
                help_text="If it matches the other columns, startup trusts the hashes.",
                null=True,
                serialize=False,
            ),
        ),
    ]
