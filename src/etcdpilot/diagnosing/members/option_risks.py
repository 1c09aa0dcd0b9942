"""Options that endanger the cluster, as far as a member's command line shows them."""

from collections.abc import Iterator, Mapping, Sequence

from etcdpilot.diagnosing.cluster_state import (
    CLUSTER,
    is_on,
    members_of,
    metrics_of,
    statuses_of,
    undoing_drift,
)
from etcdpilot.diagnosing.thresholds import NEVER_COMPACTED
from etcdpilot.diagnosing.wording.option_edits import restart_with, with_places
from etcdpilot.libs.identifiers import member_id
from etcdpilot.model.advice import Act, Advice, instruct
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.sentences import quoted
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.rendering.process_options import command_line_options, running_options

REMOVE = instruct(
    "Remove the option from the service or manifest of the member, then restart the member.",
    Act.RESTART,
)
DEFAULT_HEARTBEAT, DEFAULT_ELECTION = 100, 1000  # milliseconds
SHARED = ("heartbeat-", "election-", "quota-", "auto-compaction-", "max-", "snapshot-count")

EMPTY_RESTART = (
    "Set `initial-cluster-state` to `existing` for each member, also in the settings of its installer. "
    "With `new`, members that lose their data would found an empty cluster. This needs no restart."
)


def options_of(evidence: ClusterEvidence) -> dict[str, Mapping[str, str]]:
    """By member. What a configuration file says is not in it, and what the environment says only
    where the host could be inspected."""
    flags: dict[str, Mapping[str, str]] = {
        member.name: command_line_options(member.arguments.value)
        for member in evidence.members
        if isinstance(member.arguments, Known)
    }
    return flags | {
        name: running_options(host.process)
        for name, host in evidence.reached_hosts.items()
        if host.process is not None
    }


def with_files(evidence: ClusterEvidence) -> dict[str, Mapping[str, str]]:
    """Also what is in the files of the members that were found on a machine. Only for rules about
    options that are set: the others would take an unseen option for a missing one."""
    running = options_of(evidence)
    written = {x.name: {**x.options, **running.get(x.name, {})} for x in evidence.installed}
    return running | written


def options_in_effect(name: str, evidence: ClusterEvidence) -> Mapping[str, str]:
    """Return the options of this member's process. Files that have changed since do not count."""
    for member in evidence.installed:
        if member.name == name and member.has_untried_files and not member.engine:
            return member.seen.running or options_of(evidence).get(name, {})
    return with_files(evidence).get(name, {})


def shared_options(evidence: ClusterEvidence) -> tuple[tuple[str, str], ...]:
    """List the timers and limits that a new member needs to behave like the others."""
    plain = {x: y for each in with_files(evidence).values() for x, y in each.items() if y.isalnum()}
    return tuple((name, value) for name, value in plain.items() if name.startswith(SHARED))


def is_off(options: Mapping[str, str], name: str) -> bool:
    return options.get(name, "").lower() in ("false", "0", "f")


def force_new_cluster(evidence: ClusterEvidence) -> Iterator[Finding]:
    for name, options in with_files(evidence).items():
        if is_on(options, "force-new-cluster"):
            has_run = is_on(options_in_effect(name, evidence), "force-new-cluster")
            yield Finding.critical(
                "CLU-014",
                name,
                f"The member {'was started' if has_run else 'is configured'} with `--force-new-cluster`.",
                "At its next restart it removes all other members, and goes on alone.",
                restart_with({"force-new-cluster": None}, evidence, name)
                or "Do not restart it before the option is gone. " + REMOVE,
            )


def removing(option: str, member: str, evidence: ClusterEvidence) -> Advice | Fix:
    in_own_files = restart_with({option: None}, evidence, member)
    lead = "It must not be in the cluster file. "
    return in_own_files or undoing_drift(member, evidence, lead) or REMOVE


def no_fsync(evidence: ClusterEvidence) -> Iterator[Finding]:
    for name, options in with_files(evidence).items():
        if is_on(options, "unsafe-no-fsync"):
            yield Finding.critical(
                "DATA-009",
                name,
                "The member was started with `--unsafe-no-fsync`.",
                "It acknowledges writes before they are on the disk. A power cut loses them, and can damage its data.",
                removing("unsafe-no-fsync", name, evidence),
            )


def no_strict_check(evidence: ClusterEvidence) -> Iterator[Finding]:
    for name, options in with_files(evidence).items():
        if is_off(options, "strict-reconfig-check"):
            yield Finding.error(
                "HOST-006",
                name,
                "The member was started with `--strict-reconfig-check=false`.",
                "etcd then accepts membership changes that cost the quorum.",
                removing("strict-reconfig-check", name, evidence),
            )


def would_start_alone(evidence: ClusterEvidence) -> Iterator[Finding]:
    """As kubeadm leaves it on the first machine: `new`, with itself as the only initial member.
    Members with a marker have a guard, which does not let them start without their data."""
    if evidence.managed and not evidence.hosts:
        return  # the hosts, which have the markers, were not inspected
    members = [member.name for member in members_of(evidence)]
    guarded = [
        name for name, host in evidence.reached_hosts.items() if isinstance(host.marker, Known)
    ]
    for name, options in options_of(evidence).items():
        if name in guarded:
            continue
        initial = options.get("initial-cluster", "")
        begins = options.get("initial-cluster-state", "new") == "new"
        if len(members) > 1 and initial and "," not in initial and begins:
            yield Finding.warning(
                "CLU-016",
                name,
                "If the member loses its data, it starts a new, empty cluster of its own.",
                "Its `initial-cluster` names only itself, and `initial-cluster-state` is `new`. Clients would write to two "
                "clusters without noticing it.",
                restart_with({"initial-cluster-state": "existing"}, evidence, name)
                or "Set `--initial-cluster-state=existing`. etcd reads this option only if the member has no data, so "
                "it changes nothing for a member that has data.",
            )


def founding_again(installed: Sequence[InstalledMember]) -> list[InstalledMember]:
    """Return the members that would found a new cluster without data, if they are a majority.

    etcd refuses that only while the others know the IDs that these options lead to. A rebuild
    gives all members new ones.
    """
    founders = []
    for member in installed:
        is_new = member.options.get("initial-cluster-state", "new") == "new"
        has_peers = "," in member.options.get("initial-cluster", "")
        if is_new and has_peers and not member.manager.owns_members:
            founders.append(member)
    return founders if len(founders) > 1 else []


def has_new_ids(evidence: ClusterEvidence) -> bool:
    """Tell whether a rebuild or a restore has replaced the IDs that the options lead to."""
    if evidence.rebuilt:  # its record is only read if something is amiss
        return True
    if not (evidence.past and any(start.restored_at for start in evidence.past.starts)):
        return False
    present = {entry.id for entry in evidence.member_entries}
    for member in evidence.installed:
        urls = member.urls_or_default("initial-advertise-peer-urls")
        if member_id(urls, member.options.get("initial-cluster-token", "etcd-cluster")) in present:
            return False
    return True


def unprotected_after_rebuild(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Warn if members of a rebuilt cluster would found an empty one after losing their data."""
    if founding_again(evidence.installed) and has_new_ids(evidence):
        yield Finding.warning(
            "CLU-016",
            CLUSTER,
            "If most members lose their data, they start a new, empty cluster.",
            "A rebuild gave the members new IDs, so etcd no longer refuses such a start.",
            EMPTY_RESTART,
        )


def never_compacted(evidence: ClusterEvidence) -> Iterator[Finding]:
    """etcd's own compaction keeps up to twice the time that it is set to. That can be many
    revisions."""
    if evidence.managed and not evidence.hosts:
        return  # members of a cluster file have their options in the environment
    retentions = (each.get("auto-compaction-retention") for each in with_files(evidence).values())
    if any(each not in (None, "", "0") for each in retentions):
        return
    measured = (x for name, x in statuses_of(evidence).items() if name in metrics_of(evidence))
    compacted = [
        metrics.compacted_revision
        for metrics in metrics_of(evidence).values()
        if metrics.compacted_revision is not None
    ]
    revision = max((each.revision for each in measured), default=0)
    if not compacted or revision - max(0, *compacted) < NEVER_COMPACTED:
        return
    last = max(compacted)
    since = f"since revision {last}" if last > 0 else "since its members started"
    yield Finding.warning(
        "DATA-008",
        CLUSTER,
        f"The history was not compacted {since}. The revision is now {revision}.",
        "etcd keeps every old value until it compacts its history. The database grows until it is full.",
        with_places(
            "Set `auto-compaction-mode: periodic` and `auto-compaction-retention: 1h`. For Kubernetes, the API server "
            "compacts: check that it runs.",
            {"auto-compaction-mode": "periodic", "auto-compaction-retention": "1h"},
            evidence,
        ),
    )


def no_pre_vote(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Since 3.5 it is on unless it is switched off."""
    for name, options in options_of(evidence).items():
        if is_off(options, "pre-vote"):
            what = "The member was started with `--pre-vote=false`."
            why = "When it returns after a network failure, it forces an election."
            remedy = restart_with({"pre-vote": "true"}, evidence, name) or REMOVE
            yield Finding.warning("CLU-015", name, what, why, remedy)


def different_timers(evidence: ClusterEvidence) -> Iterator[Finding]:
    """etcd accepts it; the member with the shortest timeout then disturbs the others."""
    timers = {
        name: (
            options.get("heartbeat-interval", str(DEFAULT_HEARTBEAT)),
            options.get("election-timeout", str(DEFAULT_ELECTION)),
        )
        for name, options in options_of(evidence).items()
        if options and "config-file" not in options
    }
    if len(set(timers.values())) < 2:
        return
    timers_text = ", ".join(
        f"{name} {quoted(beat)} ms and {quoted(timeout)} ms"
        for name, (beat, timeout) in timers.items()
    )
    yield Finding.warning(
        "CLU-021",
        CLUSTER,
        f"The members have different values of `heartbeat-interval` and `election-timeout`: {timers_text}.",
        "Members with a short timeout start elections although the leader works.",
        with_places(
            instruct(
                "Set the same values on all members, and restart them one at a time.", Act.RESTART
            ),
            {"heartbeat-interval": "MILLISECONDS", "election-timeout": "MILLISECONDS"},
            evidence,
        ),
    )


RULES = (
    force_new_cluster,
    no_fsync,
    no_strict_check,
    would_start_alone,
    unprotected_after_rebuild,
    never_compacted,
    no_pre_vote,
    different_timers,
)
