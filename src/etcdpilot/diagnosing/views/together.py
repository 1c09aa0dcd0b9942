"""Checks the corrections of all members together, on the options that they would have afterwards.

Each rule looks at one member and one option. Its correction is offered only if it collides with no
other member, and if no rule would take it back at the next look.
"""

from collections.abc import Iterator, Mapping
from copy import replace
from itertools import product

from etcdpilot.diagnosing.views import comparisons
from etcdpilot.diagnosing.views.member import LISTENING, MemberComparison, Mistake, acquainted
from etcdpilot.model.etcd.peer_urls import EVERY_ADDRESS

Mistakes = Mapping[MemberComparison, list[Mistake]]
ADVERTISED = "initial-advertise-peer-urls"
RULES = (comparisons.wrong_urls, comparisons.wrong_bootstrap, comparisons.unlike_the_others)


def checked_together(mistakes: Mistakes) -> Mistakes:
    """Keep each mistake, but drop the corrections with which the cluster would not work."""
    afterwards = acquainted([corrected(member, own) for member, own in mistakes.items()])
    checked = {}
    for (member, own), after in zip(mistakes.items(), afterwards, strict=True):
        conflicts = dict((*collisions(after), *reversals(member, after)))
        checked[member] = [without_conflicts(each, conflicts) for each in own]
    return checked


def corrected(member: MemberComparison, mistakes: list[Mistake]) -> MemberComparison:
    changes = {name: value for each in mistakes for name, value in each.changes.items()}
    options = {name: x for name, x in {**member.options, **changes}.items() if x is not None}
    return MemberComparison(
        replace(member.installed, options=options), member.view, member.evidence
    )


def collisions(member: MemberComparison) -> Iterator[tuple[str, str]]:
    """Yield the options that would keep it from working with another member, and why."""
    urls = member.urls(ADVERTISED)
    if urls and all(each.is_loopback for each in urls) and member.remote_peers:
        yield ADVERTISED, "members on other hosts could not reach it"
    for other in member.others:
        if other.installed.name == member.installed.name:
            yield "name", "another member would have the same name"
        if any(each in other.urls(ADVERTISED) and not each.is_loopback for each in urls):
            yield ADVERTISED, f"{other.name} would have the same peer URL"
        if other.installed.host != member.installed.host:
            continue
        if not (member.uses_host_network and other.uses_host_network):
            continue
        taken = [url for option in LISTENING for url in other.urls(option)]
        for option in LISTENING:
            for own, theirs in product(member.urls(option), taken):
                hosts = {own.host, theirs.host}
                if own.port == theirs.port and (len(hosts) == 1 or hosts & {*EVERY_ADDRESS}):
                    yield option, f"{other.name} listens on port {own.port} of the same host"


def reversals(before: MemberComparison, after: MemberComparison) -> Iterator[tuple[str, str]]:
    """Yield the options that the next look would set back."""
    if before.options == after.options:
        return
    for rule in RULES:
        for mistake in rule(after):
            for name, value in mistake.changes.items():
                if value == before.options.get(name) != after.options.get(name):
                    yield name, "the other options and members would contradict it"


def without_conflicts(mistake: Mistake, conflicts: Mapping[str, str]) -> Mistake:
    for name, value in mistake.changes.items():
        if name in conflicts:
            todo = f"Choose `{name}` yourself. With {value or 'its default'}, {conflicts[name]}."
            return replace(mistake, changes={}, todo=todo)
    return mistake
