"""The exact `adopt` command for members that were found on this machine, or with --host."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from copy import replace

from etcdpilot.model.addresses import MemberUrl, is_own_machine
from etcdpilot.model.advice import Advice, Command, Placeholder, Remedy
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.model.state.installed import InstalledMember

ANY_HOSTS = Placeholder("HOST…")


def with_hosts(advice: Advice, installed: Sequence[InstalledMember]) -> Advice:
    """Put the hosts into each `adopt HOST…`, and into a restore on them."""

    def filled(command: Command) -> Command:
        if command.verb == "restore" and command.words[-1] == ANY_HOSTS:
            return replace(command, words=(*command.words[:-1], ",".join(hosts_of(installed, ()))))
        if command.verb != "adopt" or command.arguments[:1] != (ANY_HOSTS,):
            return command
        words = hosts_of(installed, ())
        return replace(command, words=("adopt", *words, *command.arguments[1:]))

    return advice.replacing(filled) if isinstance(advice, Remedy) and installed else advice


def hosts_of(installed: Sequence[InstalledMember], listed: Iterable[Sequence[str]]) -> list[str]:
    """Those that were read, as the user has typed them. Then the others, with the same login."""
    own = [each.urls("initial-advertise-peer-urls") for each in installed]
    first = [
        (pair.partition("=")[2],) for each in installed for pair in each.urls("initial-cluster")
    ]
    others = [urls for urls in [*listed] or first if not any({*urls} & {*x} for x in own)]
    logins = [
        each.machine.login or HostArgument("", "", address_of(urls) or "localhost", 0)
        for each, urls in zip(installed, own, strict=True)
    ]
    addresses = (x for x in map(address_of, others) if x and not is_own_machine(x))
    logins += [replace(logins[0], host=each) for each in addresses]
    return [*dict.fromkeys(each.spelled for each in logins)]


def address_of(urls: Sequence[str]) -> str:
    with suppress(ValueError, IndexError):
        return MemberUrl.parse(urls[0]).host
    return ""
