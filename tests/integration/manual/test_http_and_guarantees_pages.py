"""Runs the examples of the HTTP reference, the OpenAPI document and the page of guarantees."""

import json
import re
from typing import Any

import httpx2
import pytest

from devtools.openapi.descriptions import OPERATION_DESCRIPTIONS
from gossip.api.urls import VIEWS
from gossip.services import ChangeKind
from tests.support.child_process import BackgroundProcess, clean_environment, run_python
from tests.support.docs.manual import Command, code_blocks, commands_in, text_of
from tests.support.docs.manual_shell import CheckoutShell
from tests.support.system import program
from tests.support.waiting import eventually

PAGE = "docs/reference/http.md"
EXAMPLES = commands_in("\n".join([text_of(PAGE), *OPERATION_DESCRIPTIONS.values()]))
FIRST_ID, SECOND_ID = "0xbc5f5565…", "0x0f00c39a…"
"""The IDs of the two nodes in the examples."""
SPECIFIED_ROUTES = [
    route for route in VIEWS if re.fullmatch(r"gossip/(peers|stats|data.*|state|health)", route)
]
"""The routes of the original specification, which each need an example."""
REPLY_TOPIC = r"_reply/\w+"
VARYING_TEXT = re.compile(rf"0x[0-9a-f]+…|\d{{4}}-\d\d-\d\dT[\d:.]+Z|\b\d{{13}}\b|{REPLY_TOPIC}")
"""Matches text that differs between runs: public keys, times, versions and reply topics."""
VARYING_FIELDS = {
    *("software", "heartbeatCount", "position"),
    *("gossip", "isGossiping", "stats"),
}
"""Fields whose values depend on the release or on timing. Only their structure is compared."""


def matches(shown: Any, actual: Any, *, varies: bool = False) -> bool:
    """Return whether a JSON value agrees with the example. Lists and objects may end with `…`."""
    if isinstance(shown, dict):
        if "…" in shown and isinstance(actual, dict):
            shown = {name: value for name, value in shown.items() if name != "…"}
            actual = {name: value for name, value in actual.items() if name in shown}
        return (
            isinstance(actual, dict)
            and shown.keys() == actual.keys()
            and all(
                matches(value, actual[name], varies=varies or name in VARYING_FIELDS)
                for name, value in shown.items()
            )
        )
    if isinstance(shown, list):
        if shown[-1:] == ["…"]:
            shown, actual = shown[:-1], actual[: len(shown) - 1]
        return len(shown) == len(actual) and all(
            matches(*pair, varies=varies) for pair in zip(shown, actual, strict=True)
        )
    if varies:
        return True
    if isinstance(shown, str) and shown.endswith("…") and isinstance(actual, str):
        return actual.startswith(shown[:-1]) or bool(VARYING_TEXT.fullmatch(shown))
    if VARYING_TEXT.fullmatch(str(shown)):
        return type(shown) is type(actual)
    return json.dumps(shown) == json.dumps(actual)


def events(stream: str) -> list[list[Any]]:
    """Return the name and the data of each complete server-sent event."""
    found = re.findall(r"^event: (\w+)\ndata: (.*)\n", stream, re.MULTILINE)
    return [[name, json.loads(data)] for name, data in found]


def documents(text: str) -> list[Any]:
    """Return the JSON values in a response: one, or one per line."""
    text = re.sub(r"^ *…$", '"…"', text, flags=re.MULTILINE).replace(", …}", ', "…": null}')
    try:
        return [json.loads(text)]
    except ValueError:
        return [json.loads(line) for line in text.splitlines()]


def start_cluster(manual_shell: CheckoutShell) -> list[str]:
    """Start the two nodes of the quick start, and return their IDs once they are connected."""
    manual_shell.start_two_nodes()
    url = manual_shell.localize("http://localhost:3001/gossip/peers")
    eventually(lambda: len(httpx2.get(url).json()["peers"]) == 2)
    return [member["nodeId"] for member in httpx2.get(url).json()["peers"]]


class Reader:
    """Runs the examples in order, and leaves streams open as if in other terminals."""

    def __init__(self, manual_shell: CheckoutShell) -> None:
        self._shell = manual_shell
        self._streams: list[tuple[Command, BackgroundProcess]] = []
        self._ids = dict(zip((FIRST_ID, SECOND_ID), start_cluster(manual_shell), strict=True))

    def run(self, command: Command) -> None:
        command = Command(*map(self._localize, command))
        if command.text.startswith("curl -N"):
            self._open_stream(command)
            return
        if re.search(REPLY_TOPIC, command.text):
            topic = eventually(self._received_reply_topic)
            command = command._replace(text=re.sub(REPLY_TOPIC, topic, command.text))
        if re.search(r" -[dX] ", command.text):
            self._check_response(command)
        else:
            eventually(lambda: self._check_response(command))

    def check_streams(self) -> None:
        """Wait until each open stream has started with the events of its example."""
        for command, output in self._streams:
            eventually(lambda command=command, output=output: self._check_stream(command, output))

    def _localize(self, text: str) -> str:
        text = self._shell.localize(text).replace('"wait": 60', '"wait": 5')
        for shown, actual in self._ids.items():
            text = text.replace(shown, actual)
        return text

    def _open_stream(self, command: Command) -> None:
        output = self._shell.start(f"{command.text} -s")
        self._streams.append((command, output))
        started = "event: synced" if "current=true" in command.text else "\n\n"
        eventually(lambda: started in output.text)

    def _received_reply_topic(self) -> str | None:
        received = "".join(output.text for _, output in self._streams)
        found = re.search(rf'"reply":"({REPLY_TOPIC})"', received)
        return found[1] if found else None

    def _check_stream(self, command: Command, output: BackgroundProcess) -> bool:
        actual = output.text
        assert matches([*events(f"{command.shown}\n"), "…"], events(actual)), f"{command}\n{actual}"
        return True

    def _check_response(self, command: Command) -> bool:
        done = self._shell.execute(command.text)
        assert done.returncode == 0, done
        actual = done.stdout
        assert command.shows(actual) or matches(documents(command.shown), documents(actual)), (
            f"{command}\n{actual}"
        )
        return True


@pytest.mark.full
def test_http_examples_return_documented_responses(manual_shell: CheckoutShell) -> None:
    program("curl")
    reader = Reader(manual_shell)
    for command in EXAMPLES:
        reader.run(command)
    reader.check_streams()


@pytest.mark.parametrize("route", SPECIFIED_ROUTES)
def test_every_method_of_specified_route_has_example(route: str) -> None:
    url = re.compile(rf"localhost:300\d/{re.sub(r'<.+>', r'[^ ?]+', route)}(?=[?' ]|$)")
    shown = set()
    for command in EXAMPLES:
        if url.search(command.text) and command.shown:
            explicit = re.search(r"-X (\w+)", command.text)
            shown.add(explicit[1] if explicit else "POST" if " -d " in command.text else "GET")
    methods = {"GET", "POST", "PUT", "DELETE"}
    assert shown == {method for method in methods if hasattr(VIEWS[route], method.lower())}


def test_endpoint_table_lists_every_method_of_each_route() -> None:
    table = text_of(PAGE).partition("| Endpoint |")[2].partition("\n\n")[0]
    listed = set(re.findall(r"`([A-Z]+) /(\S+)`", re.sub(r":\w+`", "*`", table)))
    assert listed == {
        (method, re.sub(r"<.+>", "*", route))
        for route, view in VIEWS.items()
        for method in ("GET", "POST", "PUT", "DELETE")
        if hasattr(view, method.lower()) and route != "api/docs"
    }


def test_member_event_table_lists_every_member_event() -> None:
    listed = re.findall(r"^\| `(peer_\w+)` \|", text_of(PAGE), re.MULTILINE)
    assert set(listed) == {kind.value for kind in ChangeKind if kind.value.startswith("peer_")}


@pytest.mark.full
def test_code_examples_on_guarantees_page_run_and_store_expected_value(
    manual_shell: CheckoutShell,
) -> None:
    start_cluster(manual_shell)
    code = "".join(code_blocks(text_of("docs/reference/guarantees.md"), "python"))
    node = manual_shell.nodes[0]
    env = clean_environment(PORT=str(node.port), GOSSIP_DATA_DIR=str(node.data_dir))
    run_python("manage.py", "shell", "-c", code, env=env)
    assert node.client.read("config/rate-limit").json["data"] == 200
