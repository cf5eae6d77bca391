"""A minimal HTTP client, without JavaScript, for the Django admin of a running node or site."""

import re

import httpx2

from tests.support.child_process import run_python
from tests.support.nodes.node_process import NodeProcess
from tests.support.waiting import DEADLINE

NAME, PASSWORD = "operator", "correct horse battery"
SUPERUSER = {"DJANGO_SUPERUSER_USERNAME": NAME, "DJANGO_SUPERUSER_PASSWORD": PASSWORD}
TOKEN = re.compile(r'name="csrfmiddlewaretoken" value="(\w+)"')


class Browser:
    """Keeps cookies, follows redirects and sends forms with their CSRF token."""

    def __init__(self, node: NodeProcess) -> None:
        # A login hashes its password, which takes many seconds on a busy machine.
        self._http = httpx2.Client(
            base_url=f"http://localhost:{node.port}", follow_redirects=True, timeout=DEADLINE
        )

    def close(self) -> None:
        self._http.close()

    def get(self, path: str) -> str:
        answer = self._http.get(path)
        assert answer.status_code == 200, answer.text
        return answer.text

    def status(self, path: str) -> int:
        """Return the status code of a page, after following any redirects."""
        return self._http.get(path).status_code

    def post(self, path: str, *, to: str | None = None, **fields: str) -> httpx2.Response:
        """Submit the form on the page at `path`. Pass `to` if the form posts to another path."""
        token = TOKEN.search(self.get(path))
        assert token is not None
        origin = {"Origin": str(self._http.base_url)}
        data = {"csrfmiddlewaretoken": token[1], **fields}
        return self._http.post(to or path, data=data, headers=origin)

    def log_in(self) -> httpx2.Response:
        return self.post("/admin/login/?next=/admin/", username=NAME, password=PASSWORD)


def make_user(node: NodeProcess) -> str:
    """Run `createsuperuser` with the node's settings, and return what it wrote to stderr."""
    env = node.environment() | SUPERUSER
    arguments = "createsuperuser", "--noinput", "--email", "a@example.org"
    done = run_python("manage.py", *arguments, env=env, status=None, warm=True)
    errors = done.stderr.splitlines(keepends=True)
    return "".join(line for line in errors if not line.startswith("gossipnode: the database is "))
