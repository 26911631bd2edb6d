"""`calls`, for the commands that run one operation and print its answer.

Such a command declares each argument and option once, in the place where the operation takes it:

    @agent.command("info")
    @calls(Api.get_agent, name=argument("name"))
    def agent_info(answer: Answer) -> None:
        print_pairs(answer.items())

Like `dataclasses.field`, `argument`, `option` and `flag` return a placeholder but are typed as the
value that will replace it. So mypy checks their names, types and choices against the typed client.

A command uses `with_node` and `Node.call` instead if it combines its options, needs them for its
output, sends several requests or has exit codes of its own, or if it has no `--json` that prints
just the answer.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import wraps
from typing import Any, Final, Literal, NamedTuple, TypeAlias, cast, overload

import click

from node.cli.command_group import agent_option, combined, cursor_option, json_option
from node.cli.node_api import Method, Node, P, with_node
from node.cli.terminal import print_json

Answer: TypeAlias = dict[str, Any]
_Decorator: TypeAlias = Callable[[Callable[[Answer], None]], Callable[..., None]]


class _Placeholder(NamedTuple):
    name: str  # under which click passes the value
    declare: Callable[[Any], Any]  # the decorator that adds it to a command
    convert: Callable[[Any], Any] = lambda value: value  # gives the value to send


def calls(method: Method[P], /, *args: P.args, **fields: P.kwargs) -> _Decorator:
    """Make a command of a function that prints an operation's answer; `--json` prints it instead.

    The command's arguments and options are in the order given here, followed by `--json` and those
    of the connection. A value that is not a placeholder is sent as it is.
    """
    return _command(Node.call, method, args, fields)


def calls_long(method: Method[P], /, *args: P.args, **fields: P.kwargs) -> _Decorator:
    """As `calls`, for an operation that works on any number of memories."""
    return _command(Node.call_long, method, args, fields)


def calls_for_step(method: Method[P], /, *args: P.args, **fields: P.kwargs) -> _Decorator:
    """As `calls_long`, for a step that other nodes confirm; see `exit_unless_complete`."""
    return _command(Node.call_long, method, args, fields, lambda x: exit_unless_complete([x]))


def exit_unless_complete(answers: Sequence[Answer]) -> None:
    """End the command with the status 2 if one of the answers is not `complete`."""
    if not all(each["complete"] for each in answers):
        click.get_current_context().exit(2)


def _command(
    call: Callable[..., Any],
    method: Method[...],
    args: Sequence[Any],
    fields: Mapping[str, Any],
    finish: Callable[[Answer], None] | None = None,
) -> _Decorator:
    placeholders = [each for each in (*args, *fields.values()) if isinstance(each, _Placeholder)]

    def decorate(show: Callable[[Answer], None]) -> Callable[..., None]:
        @combined(*(each.declare for each in placeholders))
        @json_option
        @with_node
        @wraps(show)
        def command(node: Node, as_json: bool, **given: Any) -> None:
            def filled(value: Any) -> Any:
                if isinstance(value, _Placeholder):
                    return value.convert(given[value.name])
                return value

            sent = {name: filled(value) for name, value in fields.items()}
            answer = call(node, method, *map(filled, args), **sent)
            print_json(answer) if as_json else show(answer)
            if finish is not None:
                finish(answer)

        return command

    return decorate


def value_of(name: str, declare: Callable[[Any], Any]) -> Any:
    """The placeholder for the parameter `name` of a click decorator that other commands share."""
    return _Placeholder(name, declare)


@overload
def argument[T](name: str, *, type: click.ParamType[T], **more: Any) -> T: ...
@overload
def argument(name: str, *, type: None = None, **more: Any) -> str: ...
def argument(name: str, **more: Any) -> Any:
    """The placeholder for a `click.argument`."""
    return _Placeholder(name, click.argument(name, **more))


@overload
def option[T](*flags: str, type: click.ParamType[T], required: Literal[True], **more: Any) -> T: ...
@overload
def option[T](*flags: str, type: click.ParamType[T], **more: Any) -> T | None: ...
@overload
def option(*flags: str, type: None = None, **more: Any) -> str | None: ...
def option(*flags: str, **more: Any) -> Any:
    """The placeholder for a `click.option` that takes a value."""
    name = flags[-1].lstrip("-").replace("-", "_")
    return _Placeholder(name, click.option(*flags, name, **more))


def flag(name: str, *, help: str) -> bool | None:
    """The placeholder for an option without a value: True if it is given, else it is not sent."""
    return cast("bool | None", option(name, is_flag=True, default=None, help=help))


def converted[T, Sent](placeholder: T, convert: Callable[[T], Sent]) -> Sent:
    """The placeholder for what `convert` makes of an argument or option; it may raise Failure.

    Unlike a click callback, it is checked by mypy, and runs only once the node has been found.
    """
    assert isinstance(placeholder, _Placeholder)
    return cast("Sent", placeholder._replace(convert=convert))


AGENT: Final[str | None] = value_of("agent", agent_option)
CURSOR: Final[str | None] = value_of("cursor", cursor_option)
