"""Finds the `Change` of a `Command`, so that advice can be previewed or carried out.

`destroy`, `migrate`, `repair`, `backup schedule` and those of `upkeep` have no row: they do more
than one change.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from functools import partial
from inspect import Parameter, Signature, signature
from typing import TYPE_CHECKING, Any

from etcdpilot.model.advice import Command, Remedy, is_option
from etcdpilot.model.errors import SpecError
from etcdpilot.workflows.change.change_interface import Change
from etcdpilot.workflows.commands import command_changes

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster import Cluster

Builder = Callable[..., Change | AbstractAsyncContextManager[Change]]

# These also work if somebody else manages the hosts.
WITHOUT_HOSTS: dict[str, Builder] = {
    "defrag": command_changes.defrag,
    "member add": command_changes.member_add,
    "member move-leader": command_changes.member_move_leader,
    "member promote": command_changes.member_promote,
    "member remove": command_changes.member_remove,
    "member replace": command_changes.member_replace,
    "member update": command_changes.member_update,
    "recover nospace": command_changes.recover_nospace,
}
TABLE: dict[str, Builder] = {
    **WITHOUT_HOSTS,
    "apply": command_changes.apply,
    "down": command_changes.down,
    "member start": command_changes.member_start,
    "member stop": command_changes.member_stop,
    "pki renew": command_changes.pki_renew,
    "pki rescue": command_changes.pki_rescue,
    "pki revoke": command_changes.pki_revoke,
    "pki rotate-ca": command_changes.pki_rotate_ca,
    "recover data": partial(command_changes.recover_from_members, "recover data"),
    "recover password": command_changes.recover_password,
    "recover quorum": partial(command_changes.recover_from_members, "recover quorum"),
    "restart": command_changes.restart,
    "restore": command_changes.restore,
    "up": command_changes.up,
    "upgrade": command_changes.upgrade,
}
# Their values answer a question of the `Dialog`, and the change is the same without them.
CONFIRMATIONS = ("--allow-removal", "--yes-i-mean")


class NeedsCommandLine(SpecError):
    """The table has no change for a command as it is written."""


def open_change(command: Command, cluster: Cluster) -> AbstractAsyncContextManager[Change]:
    """Return a block with the change that `command` makes. Its temporary files end with the block.

    Raises NeedsCommandLine if the command has no row for this cluster, has a placeholder, or has a
    word that its row does not take, such as `-f`.
    """
    rows = TABLE if cluster.owns_configuration else WITHOUT_HOSTS
    if command.verb not in rows:
        raise needs_command_line(command, "it is not a single change of this cluster")
    build = rows[command.verb]
    grammar = signature(build)
    try:
        arguments, options = parse_words(command, grammar)
        if "cluster" in grammar.parameters:
            arguments.insert(0, cluster)
        grammar.bind(*arguments, **options)
    except (TypeError, ValueError) as error:
        raise needs_command_line(command, str(error)) from None
    change = build(*arguments, **options)
    return nullcontext(change) if isinstance(change, Change) else change


def parse_words(command: Command, grammar: Signature) -> tuple[list[Any], dict[str, Any]]:
    """Return the arguments and the options of a command, for its builder. Raises ValueError."""
    words = [word for word in command.arguments if isinstance(word, str)]
    if len(words) < len(command.arguments):
        raise ValueError("a person or a shell must complete it")
    parameters = option_parameters(grammar)
    arguments: list[Any] = []
    options: dict[str, Any] = {}
    while words:
        word = words.pop(0)
        if not is_option(word):
            arguments.append(word)
        elif parameter := parameters.get(word):
            earlier = options.get(parameter.name, parameter.default)
            options[parameter.name] = take_value(words, parameter, earlier)
        elif word in CONFIRMATIONS and words:
            words.pop(0)
        elif word != "--yes":
            raise ValueError(f"it has the option {word}")
    return arguments, options


def option_parameters(grammar: Signature) -> dict[str, Parameter]:
    """Return the parameters of a builder that are options, by names such as `--new-ca`."""
    return {
        "--" + name.removesuffix("_").replace("_", "-"): parameter
        for name, parameter in grammar.parameters.items()
        if parameter.kind is Parameter.KEYWORD_ONLY and name != "show"
    }


def take_value(words: list[str], parameter: Parameter, earlier: object) -> object:
    """Return the new value of an option. Unless it is a flag, that uses up the first of `words`."""
    if isinstance(earlier, bool):
        return True
    if not words:
        raise ValueError("its last option has no value")
    text = words.pop(0)
    if isinstance(earlier, tuple):
        return (*earlier, text)
    if parameter.annotation not in ("int", "int | None"):
        return text
    if not text.isdecimal():
        raise ValueError(f"{text!r} is not a whole number")
    return int(text)


def needs_command_line(command: Command, reason: str) -> NeedsCommandLine:
    return NeedsCommandLine(
        f"This command cannot be planned here: {reason}.",
        remedy=Remedy("Use the command line:", command),
    )
