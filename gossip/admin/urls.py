"""The URLs below `admin/`. Importing this module loads the whole admin."""

from django.contrib import admin

urlpatterns = admin.site.get_urls()
