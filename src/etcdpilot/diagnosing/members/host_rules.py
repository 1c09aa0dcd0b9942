"""Reports faults of the members' services, disks and binaries, which only their hosts show."""

from collections.abc import Iterator

from etcdpilot.diagnosing.cluster_state import shared_places, statuses_of, undoing_drift, ways_of
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.diagnosing.thresholds import DISK_RESERVE, MANY_RESTARTS, STABLE
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.etcd_options import FORMER_NAMES, env_name, nearest, option, option_name
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.facts import DRIFT, Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.units import size
from etcdpilot.rendering.process_options import NOT_OPTIONS, PREFIX

MEMORY = (Severity.CRITICAL, "It is in memory: after a restart of the machine the data is gone.")
NETWORK = (Severity.WARNING, "Every write waits for the network, and locks may not work.")
UNFIT = dict.fromkeys(("tmpfs", "ramfs"), MEMORY)
UNFIT |= dict.fromkeys(("nfs", "nfs4", "cifs", "smb2"), NETWORK)


def full_disk(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report each member whose data disk is nearly full.

    A member needs room for its log, and for a second copy of its database while it is defragmented
    or copied.
    """
    room = {name: host.machine.free_bytes for name, host in evidence.reached_hosts.items()}
    for name, free in (room | dict(evidence.room)).items():
        status = statuses_of(evidence).get(name)
        needed = DISK_RESERVE + (status.db_size if status else 0)
        if free >= needed:
            continue
        if free < DISK_RESERVE // 2:
            severity, why = Severity.CRITICAL, "etcd stops when the disk is full."
        else:
            severity = Severity.WARNING
            why = f"Defragmenting needs a second copy of the database: {size(needed)} with some reserve."
        what = f"The disk of its data directory has {size(free)} left."
        remedy = Remedy(
            "Free space on this disk, or enlarge it.", ways_to_free_disk(name, evidence)
        )
        yield Finding("DATA-012", severity, name, what, why, remedy)


def short_of_space(evidence: ClusterEvidence) -> set[str]:
    """Name the members whose disks are worth a search for what fills them."""
    names = {each.where for each in full_disk(evidence)}
    return names | {start.location.name for start in evidence.starts if start.is_disk_full}


def unfit_filesystem(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report each member whose data is in memory or on a network file system."""
    for name, host in evidence.reached_hosts.items():
        risk = UNFIT.get(host.machine.filesystem)
        if risk is None:
            continue
        severity, why = risk
        yield Finding(
            "DISK-003",
            severity,
            name,
            f"The data directory is on a file system of type {host.machine.filesystem}.",
            why,
            "Move the data to a local disk with ext4 or xfs.",
        )


def shared_kernel(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Warn if so many members run in containers of one machine that its failure costs the quorum.

    Containers of one machine look like machines of their own, but share its kernel.
    """
    boots = ((name, host.machine.boot) for name, host in evidence.reached_hosts.items())
    return shared_places(evidence, boots, "machine", "{members} run in containers of one machine.")


def crash_loops(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report each member that systemd has restarted many times, and that is still crash-looping.

    systemd also counts the failed starts before one that works, and those are over.
    """
    recovered = {x.name for x in failed_members(evidence) if x.works and x.log.has_recovered}
    for host in evidence.hosts:
        if not isinstance(host.observed, Known) or host.name in recovered:
            continue
        service, process = host.observed.value.service, host.observed.value.process
        started = process.started if process is not None else 0
        if started and evidence.now.timestamp() - started > STABLE.total_seconds():
            continue  # systemd does not reset its counter while etcd runs
        if service.restarts >= MANY_RESTARTS:
            because = f" The last cause in its log: {host.cause.rstrip('.')}." if host.cause else ""
            todo = ways_of(evidence).from_catalog(host.todo)
            yield Finding.error(
                "HOST-003",
                host.name,
                f"etcd was restarted {service.restarts} times.{because}",
                "It is crash-looping.",
                todo or ("Look at its log: " + host.log if host.log else "Look at its log."),
            )


def not_enabled(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Warn of each member whose service runs, but would not start after a reboot."""
    for name, host in evidence.reached_hosts.items():
        if host.service.fragment and host.service.active == "active" and not host.service.enabled:
            yield Finding.warning(
                "HOST-004",
                name,
                "The service of etcd runs, but is not enabled.",
                "After a restart of the machine the member stays down.",
                DRIFT.fix("Enable it"),
            )


def unused_package(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Warn of a package that looks safe to purge, because the member runs another etcd."""
    scripts = [f"/var/lib/dpkg/info/etcd-server.{each}" for each in ("prerm", "postrm")]
    for name, host in evidence.reached_hosts.items():
        if host.purge_deletes_data and (host.installed or host.node is not None):
            yield Finding.warning(
                "HOST-015",
                name,
                "Purging the unused package etcd-server would delete this member's data.",
                "The package's scripts stop etcd.service, and delete /var/lib/etcd and the user etcd.",
                Remedy(
                    "On its host, delete these scripts, and keep upgrades from bringing them back:",
                    Command.shell("rm -f {}", scripts),
                    Command.shell("apt-mark hold etcd-server"),
                ),
            )


def unknown_options(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report each ETCD_* variable of a running member that is not an option of etcd.

    etcd only logs a warning for an environment variable that it does not know.
    """
    for name, host in evidence.reached_hosts.items():
        status = statuses_of(evidence).get(name)
        if host.process is None or status is None:
            continue
        version = Version.parse(status.version)
        for variable, _ in host.process.environment:
            words = option_name(variable)
            if not variable.startswith(PREFIX) or variable in NOT_OPTIONS or option(words):
                continue
            if words in FORMER_NAMES and version.line < (3, 4):
                continue
            meant = option(nearest(words, version) or "")
            yield Finding.error(
                "HOST-005",
                name,
                f"{variable} is not an option of etcd, so it has no effect.",
                "The intended setting is not active.",
                without_variable(name, env_name(meant) if meant else "", evidence),
            )


def without_variable(member: str, meant: str, evidence: ClusterEvidence) -> Fix:
    """Advise how to get rid of an unknown variable, with the name that was probably `meant`.

    That is `apply`, unless the variable comes from a file that `apply` leaves alone.
    """
    hint = f"Did you mean {meant}? " if meant else ""
    return undoing_drift(member, evidence, hint) or Fix(
        f"{hint}{'Correct' if meant else 'Remove'} it where it is set, such as in a drop-in of the unit. Then run:",
        Command("restart --member {}", member),
    )


def changed_program(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Warn of each host whose etcd binary could not be recognised as a release."""
    for name, host in evidence.reached_hosts.items():
        if isinstance(host.binary, Unknown):
            yield Finding.warning(
                "HOST-011",
                name,
                f"The etcd binary could not be recognised: {host.binary.why}.",
                "It may not start, or not be the release that was installed.",
                DRIFT.fix("Install it again"),
            )


RULES = (
    shared_kernel,
    unfit_filesystem,
    full_disk,
    crash_loops,
    not_enabled,
    unused_package,
    unknown_options,
    changed_program,
)


def ways_to_free_disk(name: str, evidence: ClusterEvidence) -> Remedy:
    """Advise which files can be deleted from this member's disk, or `backup list` if unsearched."""
    fillers = dict(evidence.fillers).get(name)
    if fillers is None:
        return Remedy("Kept copies of old data may fill it. To list them:", Command("backup list"))
    return fillers.ways_to_free()
