from django.db import models


class Visit(models.Model):
    number = models.IntegerField(unique=True)
