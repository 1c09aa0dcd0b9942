"""The table of all probes, and the loop that runs them.

A probe takes the evidence so far, and returns it with more. It is named as text, so that a look
loads only the probes that it runs.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from copy import replace
from datetime import UTC, datetime
from pkgutil import resolve_name
from typing import Any, NamedTuple

from etcdpilot.diagnosing.cluster_state import hanging_minority, members_of, quorum_of, standing
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.evidence import NOT_ASKED, ClusterEvidence
from etcdpilot.workflows.doctor.look import Look

type Need = Callable[[ClusterEvidence, Look], bool]
type ProbeFunction = Callable[[ClusterEvidence, Look], Awaitable[ClusterEvidence]]


def own_hosts(evidence: ClusterEvidence, look: Look) -> bool:
    """Tell whether we have the members' records, and write their configuration."""
    return look.own is not None


def endpoints(evidence: ClusterEvidence, look: Look) -> bool:
    """Tell whether the members must be found behind endpoints."""
    return look.own is None


def found_hosts(evidence: ClusterEvidence, look: Look) -> bool:
    """Tell whether somebody else's members were found on hosts, in containers or in pods."""
    return bool(look.context.installed)


def any_hosts(evidence: ClusterEvidence, look: Look) -> bool:
    return own_hosts(evidence, look) or found_hosts(evidence, look)


def tunnels(evidence: ClusterEvidence, look: Look) -> bool:
    return look.own is not None and bool(
        look.context.hosts.routes.tunnels or look.context.hosts.routes.needed
    )


def nothing_recent(evidence: ClusterEvidence, look: Look) -> bool:
    """Tell whether a slow probe is due. Otherwise `carried_over` has its last result."""
    return look.recent is None


def no_plain_fault(evidence: ClusterEvidence, look: Look) -> bool:
    """Tell whether the answers alone do not send the diagnosis on to the hosts."""
    if not quorum_of(evidence).holds:
        return not members_of(evidence)
    hanging = hanging_minority(evidence)
    return all(standing(x, evidence).works or x.name in hanging for x in members_of(evidence))


class ProbeRow(NamedTuple):
    function: str  # in this package
    first: Depth
    needs: tuple[Need, ...] = ()
    last: Depth = Depth.DEEP  # beyond it, another probe sees more

    def is_due(self, evidence: ClusterEvidence, look: Look) -> bool:
        return self.first <= look.depth <= self.last and all(x(evidence, look) for x in self.needs)

    def load(self) -> ProbeFunction:
        function: ProbeFunction = resolve_name(f"{__package__}.{self.function}")
        return function


ANSWERS, GLANCE, METRICS, HOSTS, DEEP = Depth

# The probes of one stage run at the same time, and see what the earlier stages have found.
STAGES: tuple[tuple[ProbeRow, ...], ...] = (
    (ProbeRow("record_probes:state_and_file", ANSWERS, (own_hosts,)),),
    # The members and their hosts.
    (
        ProbeRow("own_hosts:services", HOSTS, (own_hosts,)),
        ProbeRow("quick_probes:once", ANSWERS, last=GLANCE),
        ProbeRow("patient_answers:with_pages", METRICS),
        ProbeRow("own_hosts:pods", HOSTS, (own_hosts,)),
        ProbeRow("own_hosts:former_hosts", HOSTS, (own_hosts,)),
        ProbeRow("own_hosts:generation", HOSTS, (own_hosts,)),
        ProbeRow("certificate_probes:of_own_members", HOSTS, (own_hosts, nothing_recent)),
        ProbeRow("own_hosts:kubeadm_config", HOSTS, (own_hosts, nothing_recent)),
        ProbeRow("found_hosts:host_views", HOSTS, (found_hosts,)),
        ProbeRow("found_hosts:unread_hosts", HOSTS, (endpoints,)),
        ProbeRow("record_probes:carried_over", HOSTS),
    ),
    # What follows from their answers.
    (
        ProbeRow("quick_probes:processes", ANSWERS, (own_hosts,), last=GLANCE),
        ProbeRow("quick_probes:manager", GLANCE, (endpoints,)),
        ProbeRow("record_probes:outdated_machine", GLANCE, (own_hosts,)),
        ProbeRow("record_probes:backup_marks", GLANCE),
        ProbeRow("firewalls:tunnelled_ports", GLANCE, (tunnels,)),
        ProbeRow("firewalls:listed_ports", GLANCE, (found_hosts,)),
        ProbeRow("desired_state:comparison", HOSTS, (own_hosts,)),
        ProbeRow("consumer_logins:refusals", HOSTS, (own_hosts, nothing_recent)),
        ProbeRow("certificate_probes:of_found_members", HOSTS, (endpoints, nothing_recent)),
        ProbeRow("patient_answers:admission", HOSTS, (endpoints, nothing_recent)),
        ProbeRow("found_hosts:machines", HOSTS, (endpoints,)),
        ProbeRow("found_hosts:pods", HOSTS, (endpoints,)),
    ),
    # A glance has no time for what follows. It notes where that would find something.
    (
        ProbeRow("doubts:of_answers", GLANCE, last=GLANCE),
        ProbeRow("doubts:of_records", GLANCE, last=GLANCE),
        ProbeRow("doubts:of_open_shells", GLANCE, (no_plain_fault,), last=GLANCE),
        ProbeRow("doubts:of_objects", GLANCE, (own_hosts, no_plain_fault), last=GLANCE),
        ProbeRow("due_certificates:due_or_refused", GLANCE, (no_plain_fault,), last=GLANCE),
    ),
    # Logs and data.
    (
        ProbeRow("examinations:failed_starts", HOSTS),
        ProbeRow("last_hour:recent_logs", HOSTS, (any_hosts,)),
        ProbeRow("last_hour:logged_elections", HOSTS, (any_hosts, nothing_recent)),
        ProbeRow("past_data_probes:older_data", HOSTS),
        ProbeRow("found_hosts:kills_for_memory", HOSTS, (found_hosts,)),
        ProbeRow("patient_answers:client_names", HOSTS, (nothing_recent,)),
        ProbeRow("patient_answers:gateway_users", HOSTS),
    ),
    # Most of these look only if the evidence gives cause.
    (
        ProbeRow("stored_backups:stored_files", HOSTS, (own_hosts,)),
        ProbeRow("stored_backups:newest_snapshots", HOSTS, (any_hosts,)),
        ProbeRow("found_hosts:moved_kubeadm_nodes", HOSTS, (found_hosts,)),
        ProbeRow("certificate_probes:files_of_failing", HOSTS, (found_hosts,)),
        ProbeRow("firewalls:peer_ports", HOSTS, (found_hosts,)),
        ProbeRow("examinations:fillers", HOSTS),
    ),
    (ProbeRow("certificate_probes:compared_cas", HOSTS, (found_hosts,)),),
    (ProbeRow("examinations:copies", HOSTS),),
    (ProbeRow("earlier_repairs:records_on_hosts", HOSTS, (endpoints,)),),
    # Last, because a write changes what the others compare.
    (
        ProbeRow("quick_probes:leader_calls", GLANCE, last=HOSTS),
        ProbeRow("patient_answers:write_and_keys", DEEP),
    ),
)


async def collect_evidence(look: Look) -> ClusterEvidence:
    """Run the probes that this look is deep enough for, and that have the access they need."""
    context = look.context
    evidence = ClusterEvidence(context.wanted.name, datetime.now(UTC), (), NOT_ASKED)
    evidence = replace(evidence, depth=look.depth, installed=context.installed)
    for stage in STAGES:
        due = [probe.load() for probe in stage if probe.is_due(evidence, look)]
        results = await asyncio.gather(*(function(evidence, look) for function in due))
        evidence = merged(evidence, results)
    return evidence


def merged(before: ClusterEvidence, results: Sequence[ClusterEvidence]) -> ClusterEvidence:
    """Join what the probes of one stage have added.

    Several may append to a tuple. Any other field belongs to one of them.
    """
    changes: dict[str, Any] = {}
    for name in before.__struct_fields__:
        old = getattr(before, name)
        new = [value for result in results if (value := getattr(result, name)) is not old]
        for later in new[1:]:
            assert later[: len(old)] == old, f"two probes of one stage have replaced {name}"
            new[0] += later[len(old) :]
        if new:
            changes[name] = new[0]
    return replace(before, **changes)
