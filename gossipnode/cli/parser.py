"""The argument parser, and the decorator that declares the arguments of a command."""

from argparse import Action, ArgumentParser, Namespace, RawDescriptionHelpFormatter
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple, Never
lazy from difflib import get_close_matches

from gossipnode.cli.exit_codes import ExitCode, Failure

type Argument = Callable[[ArgumentParser], None]
"""A function that adds one argument or option to a parser."""

_AFTER_DASHES: Final = (
    "An argument that begins with a dash goes after the options and `--`, as in"
    " `gossipnode set KEY --parse -- -1`."
)


class Parser(ArgumentParser):
    """A parser whose errors are a `Failure` with one line, which says what to do."""

    def __init__(self, **settings: Any) -> None:
        self._options: dict[str, Action] = {}
        super().__init__(
            allow_abbrev=False, formatter_class=RawDescriptionHelpFormatter, **settings
        )

    def add_argument(self, *names: Any, **settings: Any) -> Action:
        """Add an argument, and remember it for `split`."""
        action = super().add_argument(*names, **settings)
        self._options |= dict.fromkeys(action.option_strings, action)
        return action

    def split(self, words: Sequence[str], *, mixed: bool) -> tuple[list[str], list[str]]:
        """Return the options and the other words. Unless `mixed`, the options must come first.

        By itself, argparse would refuse a token that begins with a dash, take the value `-hello`
        for `-h`, and print the value of a misspelled `--token` in its error.
        """
        options: list[str] = []
        others: list[str] = []
        left = iter(words)
        for word in left:
            name = word.partition("=")[0]
            if word == "--":
                others += left
            elif word == "-" or not word.startswith("-"):
                others += [word] if mixed else [word, *left]
            elif name not in self._options:
                raise Failure(self._unknown(name), ExitCode.USAGE)
            elif word == name and self._options[name].nargs != 0:
                value = next(left, None)
                options.append(name if value is None else f"{name}={value}")
            else:
                options.append(word)
        return options, others

    def parse(self, words: Sequence[str]) -> Namespace:
        """Parse the words after a command's name. Options may come between its arguments."""
        options, others = self.split(words, mixed=True)
        given, extra = self.parse_known_args([*options, "--", *others] if others else options)
        if extra:
            self.error(
                f"Too many arguments: {' '.join(extra).removeprefix('-- ')}. Put quotes around an"
                " argument that contains spaces"
            )
        return given

    def error(self, message: str) -> Never:
        """Raise `Failure` instead of printing the usage."""
        raise Failure(f"{message}. Run `{self.prog} --help` for its usage.", ExitCode.USAGE)

    def _unknown(self, name: str) -> str:
        if not name.startswith("--"):
            # The rest of the word may be a secret value.
            name = name[:2]
        elif similar := get_close_matches(name, self._options, 1):
            return f"No such option: {name}. Did you mean {similar[0]}?"
        advice = f"Run `{self.prog} --help` to see the options. {_AFTER_DASHES}"
        return f"No such option: {name}. {advice}"


class Command(NamedTuple):
    """A command that connects to a node. The docstring of `run` is its help."""

    run: Callable[..., int | None]
    """Takes the arguments by name, as well as `url` and `token`. May return an exit code."""
    arguments: tuple[Argument, ...]

    @property
    def help(self) -> str:
        """The summary in the list of commands."""
        return (self.run.__doc__ or "").partition("\n")[0]


def takes(*arguments: Argument) -> Callable[[Callable[..., int | None]], Command]:
    """Turn the decorated function into a `Command` with these arguments."""
    return lambda run: Command(run, arguments)


def argument(name: str, text: str, *, completer: object = None, **settings: Any) -> Argument:
    """Declare an argument or an option with this help text. `settings` are for `add_argument`."""
    if not name.startswith("-"):
        settings.setdefault("metavar", name.upper())

    def add(parser: ArgumentParser) -> None:
        # argcomplete looks for this attribute.
        vars(parser.add_argument(name, help=text, **settings))["completer"] = completer

    return add


def flag(name: str, text: str) -> Argument:
    """Declare an option without a value."""
    return argument(name, text, action="store_true")
