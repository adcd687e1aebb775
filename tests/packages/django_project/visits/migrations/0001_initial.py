from django.db import migrations, models


class Migration(migrations.Migration):
    operations = [
        migrations.CreateModel("Visit", [("id", models.AutoField(primary_key=True)),
                                         ("number", models.IntegerField(unique=True))]),
    ]
