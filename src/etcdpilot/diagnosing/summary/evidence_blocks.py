"""Chooses the members whose evidence is shown, and completes their blocks. It reads no finding."""

import re
from collections.abc import Iterable, Iterator
from copy import replace

from etcdpilot.diagnosing.cluster_state import standing
from etcdpilot.diagnosing.faults.setting_differences import differences_of_member
from etcdpilot.diagnosing.faults.start_faults import failed_member, wrong_owner
from etcdpilot.diagnosing.members.membership_rules import reason
from etcdpilot.diagnosing.pods.pod_blocks import with_pod_blocks
from etcdpilot.diagnosing.thresholds import MANY_RESTARTS
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.knowledge import Known
from etcdpilot.model.redaction import HIDDEN, is_public, redacted, redacted_command
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.member_blocks import (
    DataOutline,
    FailedProbe,
    MemberBlock,
    QuotedLine,
)
from etcdpilot.model.reports.member_view import MemberView
from etcdpilot.model.reports.starts import StartEvidence
from etcdpilot.model.spec.embedded_etcd import K3s, Rancher
from etcdpilot.model.state.installed import InstalledMember

URL_OPTIONS = (
    "listen-client-urls",
    "advertise-client-urls",
    "listen-peer-urls",
    "initial-advertise-peer-urls",
)
ASSIGNMENT = re.compile(r"""\b([a-z][\w-]*)=[^\s"']*""")


def member_blocks(evidence: ClusterEvidence) -> tuple[MemberBlock, ...]:
    """Return a block for each member that does not work, keeps logging a warning, or whose probe
    or manager fails.

    A member that was stopped with `member stop` has none.
    """
    blocks = with_pod_blocks(blocks_of_hosts(evidence), evidence)
    blocks = with_warnings([*blocks, *evidence.first_starts], evidence)
    stopped = dict(evidence.stops)
    shown = (each for each in blocks if each.member not in stopped and not each.is_empty)
    return (*(with_answered_data(each, evidence) for each in shown), *evidence.lookalikes)


def with_warnings(blocks: list[MemberBlock], evidence: ClusterEvidence) -> list[MemberBlock]:
    """Add the members that work and keep logging a warning, or complete their blocks."""
    warning = {redacted(log.member): log.block for log in evidence.logs if log.block}
    completed = []
    for block in blocks:
        warned = warning.pop(block.member, None)
        if warned and not block.log.latest:
            process, changes = block.process or warned.process, block.changes or warned.changes
            block = replace(block, log=warned.log, process=process, changes=changes)
        completed.append(block)
    return [*completed, *(replace(block, member=name) for name, block in warning.items())]


def with_answered_data(block: MemberBlock, evidence: ClusterEvidence) -> MemberBlock:
    """Add what a member says of its data, if its files were not read."""
    member = evidence.member(block.member)
    if block.data or member is None or member.is_foreign or not isinstance(member.status, Known):
        return block
    status = member.status.value

    cluster_id, names = as_hex(status.header.cluster_id), names_in(member.own_list)
    data = DataOutline(cluster_id, names, status.raft_index, status.raft_applied_index)
    return replace(block, data=data)


def stored_data(seen: StartEvidence) -> DataOutline | None:
    """Return what the files of a member say of its data, if it has any that could be read."""
    data = seen.data_report
    if not (data.cluster_id or data.stored or data.logged or data.applied):
        return None
    return DataOutline(data.cluster_id, names_in(data.stored), data.logged, data.applied)


def names_in(entries: Iterable[MemberEntry]) -> tuple[str, ...]:
    """Name the members of a list. One that has never started has only its ID."""
    return tuple(sorted(redacted(each.name) or as_hex(each.id) for each in entries))


def blocks_of_hosts(evidence: ClusterEvidence) -> Iterator[MemberBlock]:
    """Yield the blocks of examined members, and of others that fail a check or do not answer."""
    unexamined = list(evidence.installed)
    for seen in evidence.starts:
        view = failed_member(seen, evidence)
        installed, works = view.installed, view.works
        unexamined = [each for each in unexamined if each is not installed]
        block = replace(seen.block or MemberBlock(""), member=redacted(view.name))
        block = replace(block, probes=failed_checks(installed))
        is_unreached = view.standing.is_out_of_reach
        if view.answers and is_unreached and installed:
            block = replace(block, probes=(*block.probes, failed_request(view.answers, evidence)))
        if works and seen.runs is False and installed and installed.options:
            # With the options of another member, it is taken for that one.
            block, works = replace(block, member=redacted(installed.host or view.name)), False
        if not works or (is_unreached and installed) or keeps_crashing(seen):
            differences = differences_of_member(seen, installed, evidence)
            yield replace(
                block,
                files=tuple(map(redacted, remarks_on_host(view))),
                options=options_behind(block, installed) if not differences else (),
                differences=differences,
                settings=settings_of(installed),
                data=stored_data(seen),
            )
        elif block.probes or (block.manager and not block.manager.runs):
            yield MemberBlock(
                block.member, None, block.manager, block.probes, command=block.command
            )
    for each in unexamined:
        block = MemberBlock(redacted(each.name), probes=failed_checks(each))
        member = evidence.member(each.name)
        if member and standing(member, evidence).is_out_of_reach:
            probes = (*block.probes, failed_request(member, evidence))
            block = replace(block, probes=probes, options=options_behind(block, each))
        yield block


def failed_request(member: MemberEvidence, evidence: ClusterEvidence) -> FailedProbe:
    """Say why a member that the others see has given us no answer."""
    return FailedProbe(redacted(member.url), QuotedLine(redacted(reason(member, evidence))))


def options_behind(block: MemberBlock, member: InstalledMember | None) -> tuple[str, ...]:
    """Return the options whose address or path its errors name. Without errors, return its URLs."""
    if member is None or member.has_unknown_options:
        return ()
    errors = " ".join(each.text for each in block.log.latest if not each.is_warning)
    names = [name for name, value in member.options.items() if is_named_in(errors, value)]
    if not errors:
        names = list(URL_OPTIONS)
    values = ((name, member.options.get(name)) for name in names if is_public(name))
    return tuple(redacted(f"{name}={x}" if x else f"{name} is not set") for name, x in values)


def is_named_in(text: str, value: str) -> bool:
    """Tell whether the text has a path, or a host and port, of this value of an option."""
    places = (each.rpartition("//")[2] for each in value.split(","))
    patterns = (rf"{re.escape(x)}(?![\w.-])" for x in places if len(x) > 1 and re.search("[/:]", x))
    return any(re.search(each, text) for each in patterns)


def remarks_on_host(member: MemberView) -> Iterator[str]:
    """Say what a listing of its files, its data and its ports shows, unless that is as usual."""
    seen, data = member.examination, member.location.data
    yield from dict.fromkeys(f"{each.path} {each.problem}" for each in seen.bad_files)
    yield from (each.sentence for each in member.data.damage)
    if member.is_empty and member.log.has_served:
        yield f"its data in {data} is gone"
    binary = member.log.version.rpartition(".")[0]
    if binary and member.data.version not in ("", "3.0", binary):
        yield f"its data is of etcd {member.data.version}, and it ran {member.log.version}"
    if owner := wrong_owner(member):
        yield owner
    if seen.is_read_only:
        yield f"the file system of {data} is read-only"
    if seen.is_disk_full:
        yield f"the disk of {data} is full"
    for address, program in (seen.listeners or ()) if seen.runs is False else ():
        yield f"{address} is in use by {program or 'another program'}"


def settings_of(member: InstalledMember | None) -> tuple[str, ...]:
    """Return what the files of k3s or RKE2 say about etcd. Unknown options lose their values."""
    manager = member.manager if member else None
    server = manager.server if isinstance(manager, Rancher) else manager
    lines = server.settings if isinstance(server, K3s) else ()

    def shown(option: re.Match[str]) -> str:
        return option[0] if is_public(option[1]) else f"{option[1]}={HIDDEN}"

    return tuple(redacted(ASSIGNMENT.sub(shown, line)) for line in lines)


def keeps_crashing(seen: StartEvidence) -> bool:
    """Tell whether a member that works now has served only briefly, again and again."""
    log = seen.log_report
    return seen.restarts >= MANY_RESTARTS and bool(log.repeated or log.cut_short)


def failed_checks(member: InstalledMember | None) -> tuple[FailedProbe, ...]:
    """Return the health check of its container if that fails, as the engine really runs it."""
    engine = member and (member.engine or member.seen.container)
    if not (engine and engine.check and engine.check.has_failed):
        return ()
    name = " ".join(redacted_command(engine.check.command)) or "its health check"
    return (FailedProbe(name, QuotedLine(redacted(engine.check.output) or "no output")),)
