"""Diagnoses of clusters that a test describes, or that run at some endpoints."""

from copy import replace

from etcdpilot.diagnosing.rules import diagnosis_of
from etcdpilot.diagnosing.summary.status_view import status_of
from etcdpilot.model.reports.depth import Depth
from etcdpilot.observing.members.brief_answers import as_evidence
from etcdpilot.observing.members.signs import first_inquiry
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.doctor.diagnose import diagnose


def status_from(wanted, observed, recorded):
    """Return what `status` shows if the members of this cluster file give these answers."""
    inquiry = first_inquiry(wanted.roster, observed, recorded)
    evidence = as_evidence(wanted.roster, observed, inquiry)
    return status_of(diagnosis_of(replace(evidence, managed=True, wanted=wanted)))


async def diagnose_endpoints(config):
    async with Cluster.at(config).open(needs_members=False) as context:
        return await diagnose(context, Depth.HOSTS)
