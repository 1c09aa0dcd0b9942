"""Finds what a member lacks outside of its options: variables and DNS."""

import re
from collections.abc import Iterator

from etcdpilot.diagnosing.views.member import LISTENING, MemberComparison, Mistake
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.sentences import listed


def unset_variables(member: MemberComparison) -> Iterator[Mistake]:
    names = member.installed.unset_variables
    if names and member.faults & {StartFault.OPTION, StartFault.UNKNOWN}:
        what = f"`ExecStart` uses variables that its unit does not set: {listed(names)}."
        why = "systemd replaces them with nothing. It does not see the variables of your shell."
        todo = f"Set them with `Environment=` in {member.installed.files[0].path}."
        yield Mistake("CLU-070", what, why, todo=f"{todo} Reload systemd, and start the member.")


def unresolved_names(member: MemberComparison) -> Iterator[Mistake]:
    """Offer no edit: members call the names in their data, whatever their options say."""
    peers = {each.peer_url.host for each in (member, *member.others)}
    lines = (x.example for x in member.evidence.events if x.member == member.name and not x.is_over)
    logged = re.findall(r"dial tcp: lookup ([\w.-]+)", "\n".join(lines))
    names = tuple(sorted(peers & {*member.seen.unresolved, *logged}))
    is_in_container = member.installed.engine  # there, a name is gone while its container is down
    if names and member.fails and not (member.crash or is_in_container):
        what = f"Names in the peer URLs do not resolve on its host: {listed(names)}."
        todo = "Add the names of all members to DNS, or to /etc/hosts on each of their hosts."
        yield Mistake("CLU-070", what, "The members call each other by these names.", todo=todo)


def misresolved_localhost(member: MemberComparison) -> Iterator[Mistake]:
    """Report why etcd binds an address that no option has. It listens on no other name."""
    address = member.unbound.rpartition(":")[0].strip("[]")
    if address not in member.seen.resolved.get("localhost", "").split() or address == "127.0.0.1":
        return
    changes = {
        name: urls.replace("//localhost:", "//127.0.0.1:")
        for name, urls in ((each, member.value(each)) for each in LISTENING)
        if "//localhost:" in urls
    }
    what = f"`localhost` resolves to {address} on its host, where etcd cannot listen."
    yield Mistake("CLU-070", what, "/etc/hosts should map it to 127.0.0.1.", changes)
