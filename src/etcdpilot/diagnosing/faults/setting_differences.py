"""Finds the settings in which a member differs from all members that work."""

import re
from collections.abc import Iterator, Sequence

from etcdpilot.diagnosing.cluster_state import statuses_of, working_names
from etcdpilot.diagnosing.faults.start_faults import running_name
from etcdpilot.libs.systemd_files import unit_settings
from etcdpilot.model.redaction import HIDDEN, is_public, redacted
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.member_blocks import UnlikeSetting
from etcdpilot.model.reports.starts import StartEvidence
from etcdpilot.model.state.installed import FileRole, InstalledMember

OF_EACH_MEMBER = ("name", "initial-cluster", "initial-cluster-state")  # they differ by design
# The options show what these do.
OTHER_DIRECTIVES = re.compile(r"ExecStart$|Environment|Description|Documentation|SyslogIdentifier")
SECRET_DIRECTIVES = re.compile(r"Exec|Credential|StandardInput")
HOST_OF_URL = re.compile(r"(?<=://)(?!localhost|127\.0\.0\.1:|0\.0\.0\.0)(\[[^\]]*\]|[^:/,]+)")


def differences_of_member(
    seen: StartEvidence, own: InstalledMember | None, evidence: ClusterEvidence
) -> tuple[UnlikeSetting, ...]:
    """Compare its release, options and unit. With a cluster file, the others run as that says."""
    working = working_names(evidence)
    differences = list(other_release(seen, evidence))
    for name, variable, present, _ in evidence.desired.drift if evidence.desired else ():
        if name == seen.location.name and working - {name}:
            differences.append(UnlikeSetting(variable, redacted(present), "as in the cluster file"))
    others = [
        x for x in evidence.installed if x is not own and running_name(x, evidence) in working
    ]
    if own and others and not any(each.has_unknown_options for each in (own, *others)):
        differences += unlike(own, others)
    return tuple(differences)


def other_release(seen: StartEvidence, evidence: ClusterEvidence) -> Iterator[UnlikeSetting]:
    """Yield the release in its log, if the members that answer all have another."""
    own = seen.log_report.version
    statuses = statuses_of(evidence)
    others = {each.version for name, each in statuses.items() if name != seen.location.name}
    if own and len(others) == 1 and own not in others:
        yield UnlikeSetting("etcd", redacted(own), redacted(others.pop()))


def unlike(own: InstalledMember, others: Sequence[InstalledMember]) -> Iterator[UnlikeSetting]:
    """Yield each setting on which the others agree, apart from their own names and addresses."""
    mine, theirs = settings_of(own), [settings_of(each) for each in others]
    for name in sorted({*mine, *theirs[0]}):
        usual = {general(x.get(name), member) for x, member in zip(theirs, others, strict=True)}
        if len(usual) > 1 or general(mine.get(name), own) in usual:
            continue
        is_shared = len({each.get(name) for each in theirs}) == 1 and len(others) > 1
        if (
            len(others) == 1
            and name in mine
            and name in theirs[0]
            and is_own_place(name, own, others[0])
        ):
            continue
        other = theirs[0].get(name) if is_shared else usual.pop()
        yield UnlikeSetting(redacted(name), shown(name, mine.get(name)), shown(name, other))


def is_own_place(name: str, own: InstalledMember, other: InstalledMember) -> bool:
    """Tell whether two members need different values: ports and paths on one machine."""
    return own.host == other.host and name.endswith(("-urls", "-dir", "-file"))


def settings_of(member: InstalledMember) -> dict[str, str]:
    """Return its options, the directives of its unit, and its image."""
    settings = {x: value for x, value in member.options.items() if x not in OF_EACH_MEMBER}
    for file in (each for each in member.files if each.role is FileRole.UNIT):
        for _, line in unit_settings(file.text):
            if not OTHER_DIRECTIVES.match(line["name"]):
                settings[line["name"]] = line["value"]
    if member.engine:
        settings |= {"image": member.engine.image, "user": member.engine.user}
    return {name: value for name, value in settings.items() if value}


def general(value: str | None, member: InstalledMember) -> str | None:
    """Put placeholders where a value has the member's own host or name."""
    if value is None:
        return None
    value = HOST_OF_URL.sub("HOST", value)
    names = (member.name, member.host, member.engine.unit if member.engine else "")
    for name in filter(None, names):
        value = re.sub(rf"(?<![a-z0-9]){re.escape(name)}(?![a-z0-9])", "NAME", value)
    return value


def shown(name: str, value: str | None) -> str | None:
    """Hide the value of a secret, and of whatever etcd does not know."""
    if value is None:
        return None
    is_directive = name[:1].isupper() and name.isalnum() and not SECRET_DIRECTIVES.search(name)
    may_show = is_public(name) or is_directive or name in ("image", "user")
    return redacted(value) if may_show else HIDDEN
