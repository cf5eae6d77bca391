from django.db import models
from django.db.models.signals import post_save
from django.dispatch import receiver

from gossip import services


class Job(models.Model):
    text = models.TextField()

    def __str__(self):
        return self.text


@receiver(post_save, sender=Job)
def announce(instance, **_):
    services.set("job", instance.text)
