"""Read a form from a rendered page and submit it the way a browser does.

A test that posts a handwritten dictionary skips hidden fields, sends LF instead of CRLF, and can
use fields and buttons that the page doesn't have. These helpers follow the HTML standard's rules
for form submission instead. They don't run JavaScript.

Example::

    form = open_form(client, "/admin/gossip/entryrow/add/")
    page = form.fill(key="motd", value="Hello").check("as_text").submit("Save")
    assert "was added successfully" in messages(page)[0]
"""

import re
from dataclasses import dataclass, field
from html import unescape
from html.parser import HTMLParser
from typing import Any, Self
from urllib.parse import urlencode, urljoin

from django.test import Client
from django.utils.html import strip_tags

_LINE_BREAK = re.compile(r"\r\n|\r|\n")
_CHECKABLE = ("checkbox", "radio")


@dataclass
class Control:
    """An input, text area, select box or button. `kind` is the input's type, or else the tag."""

    kind: str
    name: str
    value: str
    checked: bool = False
    label: str = ""
    options: list[str] = field(default_factory=list)


@dataclass
class Form:
    """A form on a page, including the changes that the user has made so far."""

    client: Client
    method: str
    action: str
    controls: list[Control] = field(default_factory=list)

    def __contains__(self, name: str) -> bool:
        return any(control.name == name for control in self.controls)

    def __getitem__(self, name: str) -> str:
        """Return the text that the field currently contains."""
        return self._control(name).value

    @property
    def buttons(self) -> list[str]:
        """The labels of the submit buttons."""
        return [control.label.strip() for control in self.controls if control.kind == "submit"]

    def is_checked(self, name: str) -> bool:
        """Return whether the checkbox is selected."""
        return self._control(name).checked

    def fill(self, **values: str) -> Self:
        """Type into text fields or choose options. Hidden fields can't be filled in."""
        for name, value in values.items():
            control = self._control(name)
            assert control.kind not in ("hidden", "submit", *_CHECKABLE), f"can't type in {name}"
            assert control.kind != "select" or value in control.options, control.options
            # A single-line input drops the line breaks of pasted text.
            control.value = _LINE_BREAK.sub("\n" if control.kind == "textarea" else "", value)
        return self

    def tamper(self, **values: str) -> Self:
        """Set any field, as a script or the browser's developer tools can."""
        for name, value in values.items():
            self._control(name).value = value
        return self

    def check(self, name: str, *values: str) -> Self:
        """Select a checkbox. If several have this name, `values` says which ones to select."""
        boxes = [it for it in self.controls if it.name == name and it.kind == "checkbox"]
        chosen = [box for box in boxes if not values or box.value in values]
        assert len(chosen) == (len(values) or 1), f"{name} has {[box.value for box in boxes]}"
        for box in chosen:
            box.checked = True
        return self

    def encode(self, button: str | None = None) -> str:
        """Return the URL-encoded data that is sent when the button with this label is pressed.

        The default is the first button, which is the one that the Enter key activates.
        """
        assert self.buttons, "the form has no submit button"
        assert button is None or button in self.buttons, f"the buttons are {self.buttons}"
        submits = [control for control in self.controls if control.kind == "submit"]
        pressed = submits[0 if button is None else self.buttons.index(button)]
        return urlencode(
            [
                (control.name, _LINE_BREAK.sub("\r\n", control.value))
                for control in self.controls
                if control.name
                and (control.kind != "submit" or control is pressed)
                and (control.kind not in _CHECKABLE or control.checked)
            ]
        )

    def submit(self, button: str | None = None, *, follow: bool = True) -> Any:
        """Press a button and return the response. Call this twice to simulate a double click."""
        data = self.encode(button)
        if self.method == "get":
            return self.client.get(f"{self.action.partition('?')[0]}?{data}", follow=follow)
        encoding = "application/x-www-form-urlencoded"
        return self.client.post(self.action, data, content_type=encoding, follow=follow)

    def _control(self, name: str) -> Control:
        found = [control for control in self.controls if control.name == name]
        assert len(found) == 1, f"the form has {len(found)} fields called {name}"
        return found[0]


class _Parser(HTMLParser):
    """Collects the forms and links of a page."""

    def __init__(self, response: Any) -> None:
        super().__init__()
        self.forms: dict[str, Form] = {}
        self.links: list[Control] = []
        self._client, self._url = response.client, response.wsgi_request.get_full_path()
        self._form: Form | None = None
        self._open: Control | None = None
        self.feed(_LINE_BREAK.sub("\n", response.text))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        given = {name: value or "" for name, value in attrs}
        if tag == "form":
            action = urljoin(self._url, given.get("action", ""))
            self._form = Form(self._client, given.get("method", "get").lower(), action)
            self.forms[given.get("id") or str(len(self.forms))] = self._form
        elif tag == "a":
            self._open = Control(tag, "", urljoin(self._url, given.get("href", "")))
            self.links.append(self._open)
        elif tag == "option" and self._open is not None:
            if "selected" in given or not self._open.options:
                self._open.value = given["value"]
            self._open.options.append(given["value"])
        elif tag in {"input", "textarea", "select", "button"} and self._form is not None:
            kind = given.get("type", {"input": "text", "button": "submit"}.get(tag, tag))
            if "disabled" in given or kind in {"button", "reset"}:
                return
            value = given.get("value", "on" if kind in _CHECKABLE else "")
            control = Control(kind, given.get("name", ""), value, "checked" in given)
            self._form.controls.append(control)
            if tag == "input":
                control.label = value
            else:
                self._open = control

    def handle_data(self, data: str) -> None:
        if self._open is not None:
            self._open.label += data

    def handle_endtag(self, tag: str) -> None:
        if tag == "form":
            self._form = None
        elif tag in {"a", "textarea", "select", "button"} and self._open is not None:
            if tag == "textarea":
                # Browsers ignore one line break directly after the opening tag.
                self._open.value = self._open.label.removeprefix("\n")
            self._open = None


def read_form(response: Any, having: str | None = None) -> Form:
    """Return a form from a response of Django's test client.

    Args:
        response: The page that contains the form.
        having: The name of one of the form's fields. By default, this returns the page's only
            POST form, not counting the admin's logout form.
    """
    assert response.status_code == 200, response.status_code
    found = [
        form
        for form_id, form in _Parser(response).forms.items()
        if (having in form if having else form.method == "post" and form_id != "logout-form")
    ]
    assert len(found) == 1, f"the page has {len(found)} matching forms: {messages(response)}"
    return found[0]


def open_form(client: Client, url: str) -> Form:
    """Request a page and return its form."""
    return read_form(client.get(url, follow=True))


def link(response: Any, text: str) -> str | None:
    """Return the URL of the first link with exactly this text, or None if there is none."""
    return next((it.value for it in _Parser(response).links if it.label.strip() == text), None)


def messages(response: Any) -> list[str]:
    """Return the text of the messages and form errors that an admin page displays."""
    lists = re.findall(r'<ul class="(?:messagelist|errorlist).*?</ul>', response.text, re.DOTALL)
    items = re.findall(r"<li.*?</li>", "".join(lists), re.DOTALL)
    return [unescape(strip_tags(item)).strip() for item in items]
