"""A copy of the standalone project to which a user has added a `shop` app with a model."""

import httpx2

from gossip.conf.backends import separate
from tests.support.clients.admin_browser import NAME, PASSWORD
from tests.support.docs.manual import code_blocks, docstring_examples, python_files, section
from tests.support.sites.temporary_projects import Checkout

SETTINGS, GUIDE = "gossipnode/settings.py", "docs/django/extend.md"
[SEPARATE] = docstring_examples(separate)
[STAYS_ON_POSTGRES] = python_files("docs/operating/postgresql.md", SETTINGS)
_MOVING = code_blocks(section(GUIDE, "Move existing data"), "shell")
BACK_UP, COPY, EXPORT, IMPORT = "".join(_MOVING).splitlines()
[SAME_COOKIES] = [code for code in python_files(GUIDE, SETTINGS) if "COOKIE" in code]
USER = {"DJANGO_SUPERUSER_USERNAME": NAME, "DJANGO_SUPERUSER_PASSWORD": PASSWORD}
APP = {
    SETTINGS: """
INSTALLED_APPS += ["shop"]
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
""",
    "shop/__init__.py": "",
    "shop/migrations/__init__.py": "",
    "shop/models.py": """
from django.db import models
class Order(models.Model):
    item = models.TextField()
""",
    "gossipnode/urls.py": """
from django.http import JsonResponse
from django.views.decorators.csrf import csrf_exempt
from shop.models import Order

@csrf_exempt
def orders(request):
    if request.method == "POST":
        Order.objects.create(item="tea")
    return JsonResponse([each.item for each in Order.objects.all()], safe=False)

urlpatterns += [path("orders", orders)]
""",
}
ORDER = (
    "CreateModel('Order',"
    " [('id', models.BigAutoField(primary_key=True)), ('item', models.TextField())])"
)


class Shop(Checkout):
    """One process of the project with the `shop` app. `options` are passed to `rungossip`."""

    migrates = True

    def __init__(self, directory, settings="", *, options=(), **variables):
        super().__init__(directory, APP, **variables)
        self.options, self._migrations = options, []
        self.add({SETTINGS: settings})
        self.add_migration(ORDER)

    def command(self):
        return [*super().command(), *self.options]

    def add_migration(self, operation, *, head="", atomic=True):
        name = f"{len(self._migrations) + 1:04}_step"
        text = f"""
from django.db import migrations, models
from django.db.migrations import *
{head}
class Migration(migrations.Migration):
    atomic, dependencies, operations = {atomic}, {self._migrations[-1:]}, [{operation}]
"""
        self.add({f"shop/migrations/{name}.py": text})
        self._migrations.append(("shop", name))

    def shell(self, code, status=0):
        return self.manage("shell", "-c", code, status=status)

    def order(self):
        """Place an order, and return the status."""
        return httpx2.post(f"http://localhost:{self.port}/orders", trust_env=False).status_code

    def orders(self):
        return self.client.get("/orders").json

    def log(self):
        return self.output.read_text()
