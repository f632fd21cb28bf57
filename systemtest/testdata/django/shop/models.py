from django.db import models


class Order(models.Model):
    shipped_by = models.TextField(null=True)
