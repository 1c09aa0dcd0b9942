"""Shows the results of `status` and `health`."""

from __future__ import annotations

from etcdpilot.console.advice import shown
from etcdpilot.console.text import clean, columns, mark, marked, wrapped
from etcdpilot.diagnosing import returned
from etcdpilot.diagnosing.cluster_state import CLUSTER, lost_data_finding
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.learners import without_learners
from etcdpilot.model.reports.certificate_rows import is_blocking, is_of_certificate
from etcdpilot.model.reports.health import Health
from etcdpilot.model.reports.status import Backups, MemberRow, Status
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.spec.upgrade_first import UpgradeFirst, workable
from etcdpilot.model.state.membership import MemberState, Quorum
from etcdpilot.model.state.standing import Standing
from etcdpilot.model.units import briefly, size


def quorum_text(quorum: Quorum) -> str:
    if quorum.voters == 0:
        return "no cluster yet"
    if not quorum.is_listed:
        return f"it has {'a' if quorum.holds else 'no'} quorum; a proxy hides the member list"
    answering = quorum.counted
    if quorum.answering + quorum.leaderless >= quorum.needed and not quorum.holds:
        return f"{answering}: no quorum"
    if quorum.unseen and quorum.holds:
        return f"{answering}: it has a quorum"
    if not quorum.holds:
        return f"{answering}, {quorum.needed} are needed: no quorum"
    if quorum.tolerance > 1:
        return f"{answering}, {quorum.tolerance} failures are tolerated"
    return f"{answering}, {quorum.tolerance or 'no'} failure is tolerated"


def status_text(status: Status) -> str:
    if status.is_missing:
        return marked(
            False, Remedy(f"{clean(status.name)} does not exist. To build it:", Command("apply"))
        )
    rows = [member_cells(row) for row in status.members]
    head = ("member", "state", "version", "db size", "cert ends", "client URL")
    lines = [summary(status), "", columns(head, rows)]
    lines += [
        marked(False, f"{clean(row.name)}: {clean(error)}")
        for row in status.members
        for error in row.errors
    ]
    lines += [
        wrapped("  ", f"{clean(row.name)}: {clean(row.note)}") for row in status.members if row.note
    ]
    lines += [wrapped("  ", clean(f"{each.sentence} {each.limits}")) for each in status.entrances]
    if any("NOSPACE" in alarm for alarm in status.alarms):
        lines.append(shown("  Writes are refused. To recover:  " + Command("recover nospace")))
    if status.backups and (status.backups.newest or status.backups.wanted_every):
        lines.append(backups_text(status.backups))
    if status.has_unseen_consumers:
        check = "  To check the certificates of consumers too:  " + Command("pki status")
        lines.append(shown(check))
    if status.backups:
        lines += [wrapped("! ", each.warning) for each in status.backups.missing_schedules]
    return "\n".join(lines)


def worst_text(status: Status) -> str:
    """The last lines of `status`; empty if nothing deserves attention."""
    found = status.worst
    if found is None:
        return ""
    if found.rule == returned.RULE or (found.where == CLUSTER and not status.quorum.voters):
        return f"{wrapped('! ', f'{clean(found.what)} {found.why}')}\n  {shown(found.remedy)}"
    if is_of_certificate(found):
        what = wrapped("! ", f"{clean(found.where)}: {clean(found.what)}")
        return f"{what}\n{shown(Remedy(found.remedy).indented('  '))}"
    more = "  To see all findings, and what to do, use `doctor` in place of `status`."
    if any(row.name == found.where and row.errors for row in status.members):
        return more  # `status_text` has said what is wrong with this member
    return wrapped("! ", f"Worst finding: {clean(found.where)}: {clean(found.what)}") + f"\n{more}"


def suggested_commands(status: Status, wanted: ClusterSpec) -> list[Remedy]:
    """What to type if members of the cluster file are down or absent. Empty if none is."""
    if status.returned or (status.worst and is_blocking(status.worst)):
        return []  # `worst_text` says it
    for refused in status.observed.refusing.values() if status.observed else ():
        return [Remedy(refused.remedy).indented("  ")]
    findings = (lost_data_finding(name, what, status.quorum) for name, what in status.lost)
    lost = [Remedy(f"{clean(x.where)}: {x.what}", x.remedy).indented("  ") for x in findings]
    standings = status.inquiry.standings if status.inquiry else {}
    down = [
        row.name
        for row in status.members
        if row.is_voter
        and row.name in wanted.names - dict(status.lost).keys()
        and standings.get(row.name, Standing.WORKING).is_gone
    ]
    if not down:
        return lost or joining_commands(status)
    return [*starting_commands(status, wanted, down), *lost]


def starting_commands(status: Status, wanted: ClusterSpec, down: list[str]) -> list[Remedy]:
    """What loses nothing comes first."""
    if wanted.abilities.is_created_by_up:
        return ["  To start what is down:  " + Command("up")]
    one = len(down) == 1
    machines = f"{'machine' if one else 'machines'} of {clean(listed(tuple(down)))}"
    lines = [
        f"  If the {machines} {'runs' if one else 'run'}, start etcd there:  " + Command("apply")
    ]
    if not status.quorum.holds:
        return [*lines, "  If most machines are gone for good:  " + Command("recover quorum")]
    oldest = without_learners(row.version for row in status.members)
    first = UpgradeFirst.of(wanted, oldest) if oldest else None
    replacing = (
        Remedy(
            f"If the machine of {name} is gone for good:",
            Command("member replace {} --host HOST", name),
        )
        for name in down
    )
    return [*lines, *(Remedy(workable(each, first)).indented("  ") for each in replacing)]


def joining_commands(status: Status) -> list[Remedy]:
    """For members that the cluster does not have, as after a recovery without them."""
    absent = tuple(row.name for row in status.members if row.state == MemberState.ABSENT.value)
    if not absent or not status.quorum.holds:
        return []
    return [f"  To let {clean(listed(absent))} join the cluster:  " + Command("apply")]


def backups_text(backups: Backups) -> str:
    sign = "!" if backups.overdue else " "
    if backups.newest is None or backups.age is None:
        text = f"{sign} no verified backup is recorded here; take one with: " + Command(
            "backup save"
        )
        if backups.on_members:
            text += "\n  or copy those that the members have taken: " + Command("backup collect")
        return shown(text)
    newest = backups.newest
    return f"{sign} newest verified backup: {briefly(backups.age)} old, revision {newest.revision}"


def summary(status: Status) -> str:
    health = "is healthy" if status.healthy else "is not healthy"
    facts = [
        f"etcd {clean(status.version or '?')}",
        f"revision {'?' if status.revision is None else status.revision}",
        f"cluster ID {status.id or '?'}",
    ]
    alarms = f"alarm {clean(listed(status.alarms))}; " if status.alarms else ""
    quorum = quorum_text(status.quorum)
    if not status.quorum.voters and not status.is_missing:
        health, quorum = (
            "cannot be checked",
            "something listens at its addresses, but gives no member list",
        )
    return (
        f"{mark(status.healthy)} {clean(status.name)} {health}: {alarms}{quorum}\n  "
        + "    ".join(facts)
    )


def member_cells(row: MemberRow) -> tuple[str, ...]:
    return (
        row.name,
        "leader" if row.is_leader else row.state,
        row.version or "?",
        size(row.db_size),
        f"{row.certificate_expires:%Y-%m-%d}" if row.certificate_expires else "-",
        ",".join(row.client_urls),
    )


def health_text(health: Health) -> str:
    lines = []
    for proof in health.proofs:
        why = f": {clean(shown(proof.why))}" if proof.why else ""
        lines.append(f"{mark(proof.holds)} {clean(proof.title)}{why}")
    doctor = Command("doctor --compare-data") if health.data_differs else Command("doctor")
    advice = shown("NOT healthy. To find the cause:  " + doctor)
    lines += [wrapped("  ", f"Not checked: {clean(each)}") for each in health.unchecked]
    fine = (
        "healthy, as far as it can be checked from here"
        if health.unchecked
        else "healthy, verified"
    )
    return "\n".join([*lines, fine if health.healthy else advice])
