"""Puts findings into the terms of containers: their names, their paths and their commands."""

import re
from collections.abc import Iterator
from copy import replace

from etcdpilot.diagnosing.managers.unkept_data import with_unkept_data
from etcdpilot.lint.compose_service import ServiceKey
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import (
    BAD_CONTAINER_SETTING,
    DAMAGED_DATABASE,
    DAMAGED_WAL,
    MEMBER_DOWN,
    MEMBER_LOST_DATA,
    NO_LEADER,
    NO_MEMBER_ANSWERS,
    NO_QUORUM,
)
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.containers import Engine
from etcdpilot.model.state.installed import InstalledMember

# The name that etcd gives a member without one, but not the word, or a part of a path or option.
UNNAMED = re.compile(r"(?<![^\s(])(?<![Tt]he )(?<![Bb]y )(?<!s )(?<!\ba )default(?![\w=-]|\.\w)")
ABOUT_MEMBERS = (
    NO_QUORUM,
    MEMBER_DOWN,
    NO_MEMBER_ANSWERS,
    NO_LEADER,
    MEMBER_LOST_DATA,
    DAMAGED_DATABASE,
    DAMAGED_WAL,
)


def for_containers(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    found = with_unkept_data(with_removed_containers(found, evidence), evidence)
    for member in evidence.installed:
        if engine := member.engine:
            found = [in_its_words(x, engine, member) for x in found]
    return found


def with_removed_containers(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Put silent members first that are called by the name of a container that does not exist.

    They are only created. `repair` compares their data before it starts them.
    """
    other, engine = evidence.installed[0], evidence.installed[0].engine
    hosts = {
        x.name: url.host for x in evidence.members if x.entry for url in urls_in(*x.entry.peer_urls)
    }
    if engine is None or hosts.get(other.name) not in engine.aliases:
        return found
    present = {name for x in evidence.installed for name in (x.name, *x.seen.addresses)}
    silent = (each for each in found if each.rule == MEMBER_DOWN and each.where in hosts)
    removed = [each for each in silent if present.isdisjoint((each.where, hosts[each.where]))]
    names = tuple(hosts[each.where] for each in removed)
    if not removed:
        return found
    services = ([replace(each, service=name) for each in other.files] for name in names)
    is_known = engine.service and all(ServiceKey(each, "image").file for each in services)
    creation = Command.shell("{} up --no-start --no-deps {}", engine.compose, names)
    remedy = Remedy(
        f"Create {listed(names)} again with the same volumes and variables, but without a start.",
        creation if is_known and engine.is_reproduced else None,
        "Then, or if they are gone for good:",
        Command("repair"),
    )
    worst = min((each.severity for each in found), key=lambda each: each.rank)
    what = "The member is down: no container on {} is called {}."
    causes = (
        replace(
            x.instead(remedy),
            lacks_cause=False,
            severity=worst,
            what=what.format(other.machine.name, hosts[x.where]),
        )
        for x in removed
    )
    return [*causes, *(each for each in found if each not in removed)]


def blocked_by_members(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Warn of a container that needs a member's port: it may be the etcd that the user means."""
    for member in evidence.installed:
        urls = urls_in(
            *member.urls_or_default("listen-client-urls"),
            *member.urls_or_default("listen-peer-urls"),
        )
        for name, port in member.seen.blocked_containers.items():
            if any(url.port == port for url in urls):
                yield Finding.warning(
                    BAD_CONTAINER_SETTING,
                    f"container {name}",
                    f"It did not start: its published port {port} was in use on {member.machine.name}.",
                    f"{member.name} ({member.where}) has that port. This report is about that member, not the container.",
                    f"If the container is a separate etcd that you need, remove port {port} from its `ports` or `-p`, "
                    "or publish another one. Containers on its network need neither. Then bring it up again.",
                )


def in_its_words(finding: Finding, engine: Engine, member: InstalledMember) -> Finding:
    is_own = finding.where == member.name

    def reworded(text: str) -> str:
        if is_own:
            text = re.sub(r"/proc/\d+/root(?=/)", f"{engine.unit}:", text)
        if member.name == "default" and finding.rule in ABOUT_MEMBERS:
            text = UNNAMED.sub(engine.unit, text)
        return re.sub(rf"({re.escape(member.where)}):\d+:", r"\1:", text)  # it has no lines

    return replace(
        finding.reworded(Remedy(finding.remedy).reworded(reworded)),
        what=reworded(finding.what),
        why=reworded(finding.why),
        container=engine.unit if is_own else finding.container,
    )
