import asyncio

from django.contrib import admin
from django.http import StreamingHttpResponse
from django.urls import path
from django.views.decorators.clickjacking import xframe_options_sameorigin

from twin.models import Job


@xframe_options_sameorigin
def progress(request):
    async def steps():
        yield "busy\n"
        await asyncio.Future()

    return StreamingHttpResponse(steps())


@admin.register(Job)
class JobAdmin(admin.ModelAdmin):
    def get_urls(self):
        return [path("progress/", self.admin_site.admin_view(progress)), *super().get_urls()]
