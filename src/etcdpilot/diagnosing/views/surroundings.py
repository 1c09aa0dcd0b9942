"""Finds what a member lacks outside of its options: variables, DNS, and clients that fit it."""

import re
from collections import defaultdict
from collections.abc import Iterator

from etcdpilot.diagnosing.views.member import MemberViews, Mistake
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.sentences import clean, listed

CALLER = re.compile(r'"\[?([0-9a-f.:]+?)\]?:\d+"')
MANY_HANDSHAKES = 10


def unset_variables(member: MemberViews) -> Iterator[Mistake]:
    names = member.installed.unset_variables
    if names and member.faults & {StartFault.OPTION, StartFault.UNKNOWN}:
        what = f"`ExecStart` uses variables that its unit does not set: {listed(names)}."
        why = "systemd replaces them with nothing. It does not see the variables of your shell."
        todo = f"Set them with `Environment=` in {member.installed.files[0].path}."
        yield Mistake("CLU-070", what, why, todo=f"{todo} Reload systemd, and start the member.")


def unresolved_names(member: MemberViews) -> Iterator[Mistake]:
    """Offer no edit: members call the names in their data, whatever their options say."""
    peers = {each.peer_url.host for each in (member, *member.others)}
    logged = re.findall(r"dial tcp: lookup ([\w.-]+)", "\n".join(member.seen.complaints))
    names = tuple(sorted(peers & {*member.seen.unresolved, *logged}))
    if names and member.fails and not member.crash:
        what = f"Names in the peer URLs do not resolve on its host: {listed(names)}."
        todo = "Add the names of all members to DNS, or to /etc/hosts on each of their hosts."
        yield Mistake("CLU-070", what, "The members call each other by these names.", todo=todo)


def refused_clients(member: MemberViews) -> Iterator[Finding]:
    """Report failed handshakes, which no metric counts. Those of peers have other findings."""
    peers = {address for each in member.others for address in each.seen.addresses}
    lines = defaultdict(list)
    for line in member.seen.complaints if member.state.answers else ():
        if (caller := CALLER.search(line)) and caller[1] not in peers:
            lines[caller[1]].append(line)
    for address in (each for each in lines if len(lines[each]) >= MANY_HANDSHAKES):
        from etcdpilot.catalog.lookup import recognise

        if (cause := recognise(lines[address][-1])) is None:
            continue
        what = f"The member refuses a client at {address}: {clean(cause.sentence)}."
        why = f"Its log has {len(lines[address])} failed handshakes in the last two minutes."
        yield Finding.warning("CONS-012", member.name, what, why, cause.entry.todo)
