"""Logs in to the admin of a node behind a reverse proxy."""

import re

from tests.support.clients.node_client import Answer, Client

FORM = re.compile(rb'name="csrfmiddlewaretoken" value="(\w+)"')


def log_in(client: Client, host: str, origin: str, below: str = "/node1") -> Answer:
    """Submit the admin login form of a node that is served under the path prefix `below`."""
    page = client.request("GET", f"{below}/admin/login/", Host=host)
    token = FORM.findall(page.body)[0].decode()
    form = f"csrfmiddlewaretoken={token}&username=admin&password=of-the-admin&next={below}/admin/"
    headers = {
        "Host": host,
        "Origin": origin,
        "Cookie": page.headers["Set-Cookie"].partition(";")[0],
        "Content-Type": "application/x-www-form-urlencoded",
    }
    return client.request("POST", f"{below}/admin/login/", form.encode(), **headers)
