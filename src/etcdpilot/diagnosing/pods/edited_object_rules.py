"""Reports objects of the members that somebody has edited or deleted."""

__lazy_modules__ = ["etcdpilot.platforms.platform_registry"]  # `status` does not run this rule

from collections.abc import Iterator
from copy import replace

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.findings import Finding, HealthQuestion
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.platforms.platform_registry import platform_of


def edited_objects(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Yield a finding for each object. It is an error only if it cuts off the clients."""
    if evidence.wanted is None:
        return
    platform = platform_of(evidence.wanted)
    hosts = evidence.reached_hosts.values()
    for drift in dict.fromkeys(each for host in hosts for each in platform.drift(host)):
        what, remedy = f"It {drift.predicate}", Remedy("Revert it:", Command("apply"))
        if drift.may_be_old:
            remedy = Remedy(platform.way_to_release(drift), "Then:", Command("apply"))
        if drift.cuts_off_clients:
            why = "No client reaches the members through this Service."
            finding = Finding.error("POD-012", drift.reference, what, why, remedy)
            yield replace(finding, denies=HealthQuestion.CLIENTS)
        else:
            yield Finding.warning("POD-012", drift.reference, what, "", remedy)
