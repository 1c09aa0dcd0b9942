"""Shows the result of `status`."""

from copy import replace

from etcdpilot.console.shown_advice import shown
from etcdpilot.console.text import clean, columns, marked, wrapped
from etcdpilot.diagnosing.cluster_state import CLUSTER
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import (
    NextStep,
    next_action,
)
from etcdpilot.model.reports.certificate_rows import is_of_expiry
from etcdpilot.model.reports.diagnosis import notes_of
from etcdpilot.model.reports.known_backups import Backups
from etcdpilot.model.reports.status import MemberRow, Status
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.membership import Quorum
from etcdpilot.model.units import briefly, size

MOST_FINDINGS = 4  # besides the first
MORE = "\n  To see all findings, use `doctor` in place of `status`."


def quorum_text(quorum: Quorum) -> str:
    if quorum.voters == 0:
        return "no cluster yet"
    if not quorum.is_listed:
        return f"it has {'a' if quorum.holds else 'no'} quorum; a proxy hides the member list"
    answering = quorum.counted
    if quorum.may_hold_elsewhere:
        return f"no quorum is seen from here ({answering}, {quorum.needed} needed)"
    if quorum.answering + quorum.leaderless >= quorum.needed and not quorum.holds:
        return f"no quorum ({answering})"
    if quorum.unseen and quorum.holds:
        return f"{answering}: it has a quorum"
    if not quorum.holds:
        return f"no quorum ({answering}, {quorum.needed} needed)"
    if quorum.tolerance > 1:
        return f"{answering}, {quorum.tolerance} failures are tolerated"
    if quorum.tolerance == 1:
        return f"{answering}, 1 failure is tolerated"
    return f"{answering}, one more failure stops writes"


def status_text(status: Status) -> str:
    return "\n".join(filter(None, (members_text(status), reminders_text(status))))


def members_text(status: Status) -> str:
    if status.is_missing:
        return marked(
            False, Remedy(f"{clean(status.name)} does not exist. To build it:", Command("apply"))
        )
    if status.is_misled:
        return marked(False, f"{clean(status.name)} cannot be checked from this machine.")
    lines = [summary(status, is_bad=status.is_bad), "", members_table(status.members)]
    lines += [
        marked(False, f"{clean(row.name)}: {clean(error)}")
        for row in status.members
        for error in row.errors
    ]
    lines += [
        wrapped("  ", f"{clean(row.name)}: {clean(row.note)}") for row in status.members if row.note
    ]
    lines += [wrapped("  ", clean(f"{each.sentence} {each.limits}")) for each in status.entrances]
    return "\n".join(lines)


def reminders_text(status: Status) -> str:
    """They follow the findings, so that the first command is that of the first remedy."""
    lines: list[str] = []
    if status.is_missing:
        return ""
    if status.backups and (status.backups.newest or status.backups.wanted_every):
        lines.append(backups_text(status.backups))
    if status.has_unread_hosts and not status.is_bad:
        lines.append("  The files and disks of the hosts were not checked; `doctor` does that.")
    if status.has_unseen_consumers and not status.is_bad:
        lines.append("  The certificates of consumers on other hosts were not checked.")
    if status.backups and status.healthy:
        lines += [wrapped("! ", each.warning) for each in status.backups.missing_schedules]
    return "\n".join(lines)


def findings_text(status: Status) -> str:
    """The last lines of `status`: the first finding of `doctor` with its remedy, then those that
    are urgent too, or that a date makes urgent. Empty if nothing deserves attention."""
    if status.undiagnosed:
        return wrapped("! ", f"The cause was not diagnosed: {clean(status.undiagnosed)}") + MORE
    if status.worst is None:
        return ""
    first, *others = status.findings
    urgent = [each for each in others if each.severity.is_bad or is_of_expiry(each)]
    step = status.next_step
    own = first.remedy if step is None else ""
    if step and status.diagnosis and not status.diagnosis.evidence.managed:
        own = replace(status.diagnosis, next_step=step).tasks_in(first)
    lines = [
        headline(first),
        wrapped("  ", clean(first.why)) if first.why else "",
        wrapped("  To do: ", Remedy(own)) if own else "",
        *map(headline, urgent[:MOST_FINDINGS]),
        *(in_order(step, notes_text(step), next_step_text(step)) if step else ()),
    ]
    return "\n".join(filter(None, lines)) + (MORE if others else "")


def in_order(step: NextStep, notes: str, text: str) -> tuple[str, str]:
    """Put the notes before the text of a step, unless they have commands of their own."""
    return (text, notes) if notes_of(step).commands else (notes, text)


def next_step_text(step: NextStep) -> str:
    return wrapped("Next step: ", next_action(step))


def notes_text(step: NextStep) -> str:
    notes = notes_of(step)
    return wrapped("Note: ", notes) if notes else ""


def headline(finding: Finding) -> str:
    where = "" if finding.where == CLUSTER else f"{clean(finding.subject)}: "
    return wrapped("! ", f"{where}{clean(finding.what)} [{finding.rule}]")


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
    line = f"{sign} newest verified backup: {briefly(backups.age)} old, revision {newest.revision}"
    damage = "\n! a backup store has damaged or missing files; see: " + Command("backup verify")
    return line + shown(damage) if backups.damage else line


def summary(status: Status, *, is_bad: bool = False) -> str:
    health = "is healthy" if status.healthy else "is not healthy"
    if status.healthy and is_bad:
        health = "is up, but is not healthy"
    elif status.healthy and any(each.severity.is_bad for each in status.findings):
        health = "is up, but would not survive a restart"
    elif not status.healthy and status.is_as_planned:
        health = "is being changed"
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
    verdict = f"{clean(status.name)} {health}: {alarms}{quorum}"
    if status.change is not None:
        verdict += f"; {clean(str(status.change))}"
    return marked(status.healthy and not is_bad, verdict) + "\n  " + "    ".join(facts)


def members_table(members: tuple[MemberRow, ...]) -> str:
    """With versions only if they differ: the summary has the one of the cluster, and the table
    should fit into 80 columns."""
    head = ("member", "state", "version", "lag", "db size", "quota", "cert expires", "client URL")
    table = [head, *map(member_cells, members)]
    if len({row.version for row in members if row.version}) < 2:
        table = [(*cells[:2], *cells[3:]) for cells in table]
    return columns(table[0], table[1:], ["quota", "db size"])


def member_cells(row: MemberRow) -> tuple[str, ...]:
    quota = row.db_size_quota or 0
    return (
        row.name,
        row.role,
        row.version or "?",
        "-" if row.lag is None else str(row.lag),
        size(row.db_size),
        f"{row.db_size / quota:.0%}" if row.db_size and quota > 0 else "-",
        f"{row.certificate_expires:%Y-%m-%d}" if row.certificate_expires else "-",
        ",".join(row.client_urls),
    )
