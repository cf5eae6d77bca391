from django.core.management import BaseCommand
from twin.models import Job


class Command(BaseCommand):
    def handle(self, **_):
        self.stdout.write("tidying")
        Job.objects.create(text=None)
