"""Writes the cluster file that a repair needs, and finds it again from any directory."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.libs.durable_files import make_directory
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.advice import REPAIR_ON_HOSTS, Remedy
from etcdpilot.model.code_names import RELEASE_MISMATCH
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.facts import EXPIRED_CA, LOCKED_OUT
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known
from etcdpilot.model.next_step import Means, Repair
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.member_view import MemberView
from etcdpilot.model.rewording import only_prose
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.state.adoptable import address_of, hosts_of
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.rebuild_record import rebuild_record_of
from etcdpilot.model.state.restore_record import Former
from etcdpilot.planning.repair.faults import faults_in
from etcdpilot.state.directory import StateFolder, state_home, state_root
from etcdpilot.state.lock import locked
from etcdpilot.state.records import FORMER, LEFT
from etcdpilot.workflows.backup.restore_plans import known_cluster_ids
from etcdpilot.workflows.context.cluster_file import read_file
from etcdpilot.workflows.context.machines import document_of
from etcdpilot.workflows.repair.interface import RepairRun

if TYPE_CHECKING:
    from etcdpilot.workflows.members.adopt import Adoption

ONLY_DESCRIBED = "only-described"  # an empty file beside the cluster file
ADOPTION = (
    "This repair needs an adoption. Under systemd, members that get new files run etcdpilot's unit "
    "and binaries from then on, with the same options. Replaced files are kept as "
    "*.before-etcdpilot. Manifests of kubeadm are not edited. It may stop, change and start "
    "the members on all these hosts, also on those that you have not named: {}."
)
MORE_ACCESS = Remedy(
    "To start and correct members, etcdpilot needs SSH access to the hosts of all of them:",
    REPAIR_ON_HOSTS,
)


def by_adoption(cause: Finding, *, has_logins: bool = True) -> Repair:
    """Return the repair that first adopts the cluster, and so writes a cluster file for it."""
    purpose = "Adopt the cluster, and repair it"
    if not has_logins:
        purpose += (
            ". That needs SSH to each host, also to this one, so add --host with their logins"
        )
    return Repair.through(Means.ADOPTION, cause, purpose)


def needs_cluster_file(fault: Finding) -> bool:
    """Tell whether curing this fault takes an adoption: another release, or new certificates."""
    return fault.rule == RELEASE_MISMATCH or fault.facts.ailment in (LOCKED_OUT, EXPIRED_CA)


def starts_after_adoption(idle: Sequence[MemberView], diagnosis: Diagnosis) -> bool:
    """Tell whether these stopped members can start only after an adoption.

    That is so if they need another release or new certificates, or if a manifest of kubeadm must be
    put back.
    """
    managers = (member.installed.manager for member in idle if member.installed)
    is_parked = any(isinstance(each, Kubeadm) and each.parked for each in managers)
    return is_parked or any(map(needs_cluster_file, faults_in(diagnosis)))


def hosts_to_adopt(evidence: ClusterEvidence) -> tuple[str, ...]:
    """Return the hosts for an adoption: those that were read, and of other members that answer."""
    read = [member.urls("initial-advertise-peer-urls") for member in evidence.installed]
    names = {member.name for member in evidence.installed}
    others = (
        member.entry
        for member in evidence.members
        if member.entry and member.answers and member.name not in names
    )
    return tuple(hosts_of(evidence.installed, [*read, *(each.peer_urls for each in others)]))


async def adopt(
    evidence: ClusterEvidence,
    cause: Finding,
    run: RepairRun,
    newcomers: Iterable[tuple[str, str]] = (),
) -> None:
    """Adopt the cluster: write the cluster file with which the run goes on. No host is changed.

    `newcomers` are further members for that file, as pairs of a name and a host.
    """
    from etcdpilot.clusterfile.edit import add_member
    from etcdpilot.workflows.members.adopt import describe

    try:
        adoption = await describe(replace(run.adoption, hosts=hosts_to_adopt(evidence)))
    except EtcdpilotError as error:
        by_hand = only_prose(cause.remedy)
        has_logins = any(member.host for member in evidence.installed)
        error.advice = Remedy(error.advice, by_hand, None if has_logins else MORE_ACCESS)
        raise
    text = adoption.text
    for name, host in newcomers:
        text = add_member(text, {"name": name, "host": host})
    file = write_file(replace(adoption, text=text), run)
    note_old_cluster(evidence.installed, adoption, file)
    file.with_name(ONLY_DESCRIBED).unlink(missing_ok=True)
    hosts = (f"{member.host} ({member.name})" for member in read_file(file)[0].members)
    run.user.tell(ADOPTION.format(", ".join(hosts)))
    for notice in adoption.notices:
        run.user.tell(notice)


async def describe_rebuilt(installed: Sequence[InstalledMember], run: RepairRun) -> None:
    """Write a cluster file for a rebuilt cluster, so that other commands can be used on it.

    Do nothing if no file can describe these members.
    """
    from etcdpilot.workflows.members.adopt import describe

    with suppress(EtcdpilotError):
        adoption = await describe(replace(run.adoption, hosts=tuple(hosts_of(installed, [()]))))
        file = write_file(adoption, run)
        write_private(file.with_name(ONLY_DESCRIBED), b"")
        note_old_cluster(installed, adoption, file)


def note_old_cluster(installed: Sequence[InstalledMember], adoption: Adoption, file: Path) -> None:
    """Record the former cluster IDs and left-out members of a rebuild in this file's state.

    Commands that are given the file then recognize old members that return. Do nothing unless a
    member has the record of a rebuild that founded the adopted cluster.
    """
    records = filter(None, map(rebuild_record_of, installed))
    record = next(
        (record for record in records if record.cluster_id == adoption.cluster.cluster_id), None
    )
    if record is None:
        return
    now, left = datetime.now(UTC), []
    present = {member.name for member in adoption.cluster.members}
    for name, url in record.left_out.items():
        host = None if name in present else address_of([url])
        if host and not is_own_machine(host):
            from etcdpilot.clusterfile.edit import add_member
            from etcdpilot.clusterfile.load import load

            text = add_member(adoption.text, {"name": name, "host": host})
            left.append(document_of(load(text).spec.member(name)))
    former = tuple(Former(each, "", now.isoformat(), may_run=False) for each in record.former_ids)
    folder = StateFolder(state_root(file.parent, adoption.cluster.name))
    with locked(folder, "repair", now) as state:
        state.write(FORMER, former)
        state.write(LEFT, tuple(left))


def write_file(adoption: Adoption, run: RepairRun) -> Path:
    """Write the cluster file of an adoption, make the run use it, and return its path.

    It lies below the state home, or below the scratch folder of a dry run.
    """
    name = f"{adoption.cluster.members[0].login.host}-{adoption.cluster.cluster_id}"
    file = (run.scratch or state_home()) / "adopted" / name / "cluster.yaml"
    make_directory(file.parent)
    write_private(file, adoption.text.encode())
    run.report.cluster_file = str(file)
    return file


def discard_if_unused(file: Path) -> bool:
    """Delete an adoption's cluster file unless a change has used it. Tell whether it is gone."""
    if not any(known_cluster_ids(StateFolder(state_root(file.parent, read_file(file)[0].name)))):
        file.unlink()
    return not file.exists()


def earlier_adoption(evidence: ClusterEvidence, *, are_ours: bool = False) -> Path | None:
    """Return the cluster file that an earlier repair has written for this cluster, or None.

    It must have one of these hosts, and the same cluster ID; any recorded ID will do if no member
    shows one. A file that only describes a rebuilt cluster counts once the user has applied it, so
    that the members `are_ours`.
    """
    cluster_ids = {
        start.data.value.cluster_id for start in evidence.starts if isinstance(start.data, Known)
    } - {""}
    statuses = (
        member.status.value for member in evidence.members if isinstance(member.status, Known)
    )
    cluster_ids |= {as_hex(status.cluster_id) for status in statuses}
    for file in sorted(state_home().glob("adopted/*/cluster.yaml")):
        if file.with_name(ONLY_DESCRIBED).exists() and not are_ours:
            continue
        from etcdpilot.workflows.members.adopt import logins_of

        wanted, _ = read_file(file)
        hosts = {each.host for each in logins_of(hosts_to_adopt(evidence))}
        known = set(known_cluster_ids(StateFolder(state_root(file.parent, wanted.name))))
        is_same_cluster = bool(known & cluster_ids if cluster_ids else known)
        if is_same_cluster and any(member.host in hosts for member in wanted.members):
            return file
    return None
