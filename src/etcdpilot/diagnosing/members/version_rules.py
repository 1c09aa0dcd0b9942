"""Releases of etcd: known bugs, unmaintained and unknown releases, and unfinished upgrades."""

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
from etcdpilot.model.advice import Act, Advice, Command, Remedy, instruct
from etcdpilot.model.etcd import releases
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
        bad = [flaw for flaw in releases.KNOWN_BAD if flaw.touches(version)]
        known = (*bad, *releases.flaws_of(version))
        if not known:
            continue
        bugs = tuple(dict.fromkeys(flaw.what for flaw in known))
        more = f"; and {len(bugs) - 1} more" if len(bugs) > 1 else ""
        harms = bool(bad) or any(flaw.harms_data for flaw in known)
        yield Finding(
            "VER-001",
            Severity.WARNING if harms else Severity.INFO,
            listed(names),
            f"etcd {version} has known bugs: {bugs[0]}{more}.",
            "The explanation of VER-001 lists all of them." if more else "",
            upgrading(version, evidence),
            details=bugs,
        )


def upgrading(version: Version, evidence: ClusterEvidence) -> Advice:
    if not evidence.manager.can_be_adopted:
        return evidence.manager.upgrade
    to = releases.without_flaws(version)
    if evidence.managed:
        return "Upgrade without an interruption: " + upgrade_command(str(to), evidence)
    return instruct(
        f"Upgrade to {to} or newer, one member at a time.", Act.UPGRADE, release=to.line
    )


def upgrade_command(release: str, evidence: ClusterEvidence) -> Command:
    needed = evidence.desired is not None and evidence.desired.needs_directory
    return Command("upgrade {}", release).plus("--etcd-dir DIR" if needed else "")


def unmaintained(evidence: ClusterEvidence) -> Iterator[Finding]:
    """One for each minor release."""
    by_line: dict[Version, list[str]] = defaultdict(list)
    for version, names in versions_of(evidence).items():
        if version.line < releases.OLDEST_MAINTAINED:
            by_line[Version(*version.line, 0)] += names
    for version, names in by_line.items():
        if version.line in releases.ENDED:
            when, last = releases.ENDED[version.line]
            why = f"Bugs and security holes have not been fixed since {when}. The last release is {last}."
        else:
            why = (
                "Bugs and security holes are not fixed, and etcdpilot has no list of them. It has no learners, so "
                "etcdpilot can neither add nor replace a member. From 3.4 on, the v2 API is off unless enable-v2 is set."
            )
        yield Finding.warning(
            "VER-005",
            listed(names),
            f"etcd {version.major}.{version.minor} is no longer maintained.",
            why,
            way_to_maintained(version, evidence),
        )


def way_to_maintained(version: Version, evidence: ClusterEvidence) -> Advice:
    if not evidence.manager.can_be_adopted:
        return evidence.manager.upgrade
    lines = releases.lines_up_to(version, releases.OLDEST_MAINTAINED)
    if not evidence.managed:
        return instruct(
            f"Upgrade etcd to {', then to '.join(lines)}, one member at a time. Take the newest patch of each minor "
            "release, and skip none.",
            Act.UPGRADE,
            release=releases.OLDEST_MAINTAINED,
        )
    first = upgrade_first(evidence)
    by_hand = first.upgrade()[:-1] if first and version.line < releases.OLDEST_TO_UPGRADE else ()
    through = f", through {listed(lines[:-1])}" if len(lines) > 1 else ""
    return Remedy(*by_hand, f"Upgrade{through}:", upgrade_command(lines[-1], evidence))


def unknown(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Releases that are newer than the table. A new patch changes little, so it is only a note."""
    for version, names in versions_of(evidence).items():
        newest = releases.RECOMMENDED.get(version.line, releases.NEWEST_KNOWN)
        if version <= newest:
            continue
        is_patch = version.line == newest.line
        yield Finding(
            "VER-006",
            Severity.INFO if is_patch else Severity.WARNING,
            listed(names),
            f"etcdpilot does not know etcd {version}. It knows the releases up to {newest}.",
            "Bugs of this release are not reported."
            if is_patch
            else "Its bugs are not reported. Options, defaults and metrics may have changed, so other findings may be "
            "missing too.",
            "Read etcd's changelog, and look for a newer etcdpilot. To check reads, writes and the data: "
            + Command("doctor --deep"),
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
    versions = "; ".join(f"{listed(names)} {version}" for version, names in found.items())
    yield Finding(
        "VER-002",
        Severity.ERROR if old else Severity.WARNING,
        CLUSTER,
        f"The members run different minor releases of etcd: {versions}.",
        "This is meant for the time of an upgrade only. New features are off, and members of the older release may "
        "be unable to join.",
        way_to_newest(found) if evidence.manager.can_be_adopted else evidence.manager.upgrade,
    )


def way_to_newest(found: dict[Version, list[str]]) -> str:
    oldest, newest = min(found), max(found)
    between = releases.lines_up_to(oldest, newest.line)[:-1] if oldest.major == newest.major else ()
    if not between:
        return instruct(f"Finish the upgrade to {newest}.", Act.UPGRADE, release=newest.line)
    return instruct(
        f"etcd cannot skip a minor release. Upgrade the older members to {', then to '.join(between)}, and only then "
        f"to {newest}, one member at a time.",
        Act.UPGRADE,
        release=newest.line,
    )


RULES = (unfinished_upgrade, flaws, unmaintained, unknown)
