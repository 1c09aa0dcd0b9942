"""Releases of etcd: known errors, and upgrades that were not finished."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from etcdpilot.diagnosing.cluster_state import (
    CLUSTER,
    members_of,
    metrics_of,
    statuses_of,
    upgrade_first,
)
from etcdpilot.diagnosing.thresholds import UNFINISHED_UPGRADE
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.etcd.releases import ENDED, KNOWN_BAD, OLDEST_LINE, RECOMMENDED, flaws_of
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.sentences import listed


def versions_of(evidence: ClusterEvidence) -> dict[Version, list[str]]:
    found: dict[Version, list[str]] = defaultdict(list)
    members = {member.name for member in members_of(evidence)}
    for name, status in statuses_of(evidence).items():
        if name in members:
            found[Version.parse(status.version)].append(name)
    return dict(sorted(found.items()))


def flaws(evidence: ClusterEvidence) -> Iterator[Finding]:
    """The gravest thing that is known of each release."""
    for version, names in versions_of(evidence).items():
        bad = [flaw for flaw in KNOWN_BAD if flaw.touches(version)]
        known = (*bad, *flaws_of(version))
        if not known:
            continue
        more = f", and {len(known) - 1} more known errors" if len(known) > 1 else ""
        harms = bool(bad) or any(flaw.harms_data for flaw in known)
        yield Finding(
            "VER-001",
            Severity.WARNING if harms else Severity.INFO,
            listed(tuple(names)),
            f"etcd {version} has known errors: {known[0].what}{more}.",
            "",
            upgrading(version, evidence),
        )


def upgrading(version: Version, evidence: ClusterEvidence) -> Advice:
    to = RECOMMENDED.get(version.line)
    if to is None:
        return ""
    if evidence.managed:
        needed = evidence.desired is not None and evidence.desired.needs_directory
        upgrade = Command("upgrade {}", to).plus("--etcd-dir DIR" if needed else "")
        return "Upgrade without an interruption: " + upgrade
    return f"Upgrade to {to} or newer, one member at a time."


def ended(evidence: ClusterEvidence) -> Iterator[Finding]:
    for version, names in versions_of(evidence).items():
        if version.line in ENDED:
            when, last = ENDED[version.line]
            line = f"{version.major}.{version.minor}"
            yield Finding(
                "VER-005",
                Severity.WARNING,
                listed(tuple(names)),
                f"etcd {line} is no longer maintained since {when}.",
                f"Errors and security holes that are found now are not fixed. The last release is {last}.",
                f"Upgrade to {version.major}.{version.minor + 1}, one minor release at a time.",
            )


def unsupported(evidence: ClusterEvidence) -> Iterator[Finding]:
    first = upgrade_first(evidence)
    for version, names in versions_of(evidence).items():
        if first is not None and version.line < OLDEST_LINE:
            yield Finding(
                "VER-005",
                Severity.WARNING,
                listed(tuple(names)),
                f"etcd {version.major}.{version.minor} is no longer maintained.",
                "Bugs and security holes are not fixed. It has no learners, so etcdpilot can neither add nor replace a "
                "member. From 3.4 on, the v2 API is off unless enable-v2 is set.",
                Remedy("Upgrade one minor release at a time:", *first.upgrade()),
            )


def unfinished_upgrade(evidence: ClusterEvidence) -> Iterator[Finding]:
    found = versions_of(evidence)
    lines = {version.line for version in found}
    if len(lines) < 2:
        return
    started = [each.started for each in metrics_of(evidence).values()]
    latest = max(started, default=0.0)
    old = (
        evidence.now.timestamp() - latest > UNFINISHED_UPGRADE.total_seconds() if latest else False
    )
    versions = "; ".join(f"{listed(tuple(names))} {version}" for version, names in found.items())
    yield Finding(
        "VER-002",
        Severity.ERROR if old else Severity.WARNING,
        CLUSTER,
        f"The members run different minor releases of etcd: {versions}.",
        "This is meant for the time of an upgrade only. New features are off, and members of the older release may "
        "be unable to join.",
        f"Finish the upgrade to {max(found)}.",
    )


RULES = (unfinished_upgrade, flaws, ended, unsupported)
