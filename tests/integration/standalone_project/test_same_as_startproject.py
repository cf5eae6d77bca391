"""Tests that an app behaves the same in the standalone project and in one from `startproject`."""

import os
import re
import runpy
import shutil
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import patch

import httpx2
import pytest
from django.conf import global_settings
from django.core.management import call_command

from tests.support.child_process import ROOT
from tests.support.clients.admin_browser import NAME, PASSWORD, TOKEN
from tests.support.docs.manual import python_files, text_of
from tests.support.nodes.node_process import Launch
from tests.support.sites.temporary_projects import Checkout
from tests.support.waiting import eventually

pytestmark = [pytest.mark.quick, pytest.mark.slow]

SETTINGS = "gossipnode/settings.py"
GUIDE = {SETTINGS: python_files("docs/django/extend.md", SETTINGS)[0]}
SITE = {
    SETTINGS: """
DEBUG, ALLOWED_HOSTS = False, ["localhost", "127.0.0.1"]
INSTALLED_APPS += ["rest_framework", "gossip"]
""",
    "gossipnode/asgi.py": "import gossip\napplication = gossip.embed(application)",
    "gossipnode/urls.py": """
from django.urls import include
urlpatterns += [path("", include("gossip.urls"))]
""",
}
APP = {
    SETTINGS: """
INSTALLED_APPS += ["allauth", "allauth.account", "twin"]
MIDDLEWARE += ["allauth.account.middleware.AccountMiddleware", "twin.apps.middleware"]
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
ACCOUNT_LOGIN_BY_CODE_ENABLED = True
globals().pop("MAILERS", None)
EMAIL_BACKEND = "django.core.mail.backends.console.EmailBackend"
REST_FRAMEWORK = {
    "DEFAULT_AUTHENTICATION_CLASSES": ["rest_framework_simplejwt.authentication.JWTAuthentication"]
}
""",
    "gossipnode/urls.py": 'urlpatterns += [path("", include("twin.urls"))]',
}
MAIL = "keeper@example.org"
USERS = f"""
User.objects.create_superuser({NAME!r}, password={PASSWORD!r})
User.objects.create_superuser("by code", {MAIL!r})
"""


def start_project(directory):
    call_command("startproject", "template", str(directory))
    package = (directory / "template").rename(directory / "gossipnode")
    for file in (directory / "manage.py", *package.glob("*.py")):
        file.write_text(re.sub(r"(['\"])template\.", r"\1gossipnode.", file.read_text()))


@pytest.fixture(scope="module")
def projects(tmp_path_factory):
    """Run a `startproject` site under Daphne, and the standalone project under both servers."""
    launches = Launch.DAPHNE, Launch.DAPHNE, Launch.RUNGOSSIP
    site, *_ = made = [Checkout(tmp_path_factory.mktemp("twin"), launch=it) for it in launches]
    shutil.rmtree(site.cwd / "gossipnode")
    (site.cwd / "manage.py").unlink()
    start_project(site.cwd)
    with ExitStack() as running:
        for project in made:
            project.migrates, project.warm = True, False
            shutil.copytree(Path(__file__).with_name("twin"), project.cwd / "twin")
            project.add(SITE if project is site else GUIDE)
            project.add(APP)
            project.manage("makemigrations", "twin")
            project.manage("migrate")
            project.manage("shell", "-c", USERS)
            running.enter_context(project)
        yield made


def submit(web, path, **fields):
    token = TOKEN.search(web.get(path).text)[1]
    return web.post(path, data={"csrfmiddlewaretoken": token, **fields})


def shown(answer):
    of_server = {"date", "server", "transfer-encoding"}
    headers = {name: value for name, value in answer.headers.items() if name not in of_server}
    # Compare `Allow` as a set, because REST framework lists the methods in arbitrary order.
    headers["allow"] = set(headers.get("allow", "").split(", "))
    return answer.status_code, headers, answer.text


def pages(web, project):
    paths = "/hello/", "/hello", "/nowhere", "/broken", "/document", "/who"
    answers = [*map(web.get, paths), web.post("/hello/"), web.head("/hello/")]
    assert [each.status_code for each in answers] == [200, 301, 404, 500, 400, 200, 403, 200]
    return list(map(shown, answers))


def upload(web, project):
    return shown(web.post("/upload", files={"file": b"x" * 2_000_000}).raise_for_status())


def login_by_jwt(web, project):
    token = web.post("/token", json={"username": NAME, "password": PASSWORD}).json()["access"]
    answers = [web.get("/who", headers={"Authorization": f"Bearer {it}"}) for it in (token, "no")]
    assert answers[0].json() == NAME
    return list(map(shown, answers))


def login_by_code(web, project):
    form = submit(web, "/accounts/login/code/", email=MAIL).headers["Location"]
    sizes = sorted(len(value) for name, value in web.cookies.items() if name != "messages")
    code = eventually(lambda: re.search(r"\n\n([A-Z0-9-]{6,})\n", project.output.read_text()))[1]
    submit(web, form, code=code)
    assert web.get("/admin/").is_success
    copied = dict(web.cookies)
    submit(web, "/accounts/logout/")
    web.cookies = copied
    return sizes, web.get("/admin/").status_code


def redirect_to_a_stranger(web, project):
    fields = {"login": NAME, "password": PASSWORD, "next": "https://other.example/"}
    return submit(web, "/accounts/login/", **fields).headers["Location"]


def streams_in_the_admin(web, project):
    submit(web, "/admin/login/", username=NAME, password=PASSWORD)
    with ExitStack() as held:
        path = "/admin/twin/job/progress/"
        streams = [held.enter_context(web.stream("GET", path)) for _ in range(20)]
        assert web.get("/admin/").is_success
        return [(next(it.iter_lines()), it.headers["X-Frame-Options"]) for it in streams]


def signals_and_jobs(web, project):
    submit(web, "/admin/login/", username=NAME, password=PASSWORD)
    assert submit(web, "/admin/twin/job/add/", text="sign").status_code == 302
    return eventually(lambda: len(seen := web.get("/seen").json()) == 3 and seen)


def faulty_command(web, project):
    output = project.manage("tidy", status=1)
    return "gossipnode: " in output, "tidy.py" in output, output.splitlines()[-1]


@pytest.mark.parametrize(
    "habit",
    [
        *(pages, upload, login_by_jwt, login_by_code, redirect_to_a_stranger),
        *(streams_in_the_admin, signals_and_jobs, faulty_command),
    ],
)
def test_app_behaves_identically_in_standalone_project_and_regular_site(projects, habit):
    results = []
    for project in projects:
        url = f"http://localhost:{project.port}"
        with httpx2.Client(base_url=url, timeout=60, trust_env=False) as web:
            results.append(habit(web, project))
    assert results[1] == results[0]
    assert results[2] == results[0]


def test_node_errors_stay_json_when_project_has_custom_error_pages(projects):
    assert projects[1].client.get("/gossip/nowhere").json["success"] is False


def test_comment_explains_every_setting_that_differs_from_startproject(tmp_path):
    start_project(tmp_path)
    template = vars(global_settings) | runpy.run_path(tmp_path / SETTINGS)
    # Some settings only differ if `PUBLIC_URL` uses HTTPS or has a path.
    with patch.dict(os.environ, PUBLIC_URL="https://node.example/node1"):
        ours = runpy.run_path(ROOT / SETTINGS) | {"SECRET_KEY": "lazy"}
    names = {name for name in ours if re.fullmatch("[A-Z][A-Z0-9_]+", name)} - {"BASE_DIR"}
    differing = {name for name in names if ours[name] != template.get(name)}
    # A comment explains the settings that it names, and those that the next line assigns.
    comments = re.findall(r"^(?:#.*\n)+(?:\w+ ?[=:] )*", text_of(SETTINGS), re.MULTILINE)
    assert differing <= set(re.findall(r"\w+", "".join(comments)))
