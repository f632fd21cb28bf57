from django.db import migrations, models


class Migration(migrations.Migration):
    operations = [
        migrations.CreateModel("Order", [("id", models.AutoField(primary_key=True)), ("shipped_by", models.TextField(null=True))]),
        migrations.RunSQL("CREATE SEQUENCE attempts; CREATE TABLE gate (open bool)"),
    ]
