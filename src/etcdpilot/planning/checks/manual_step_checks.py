"""Checks the manual steps in refusals and warnings against the cluster that was observed."""

from copy import replace

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.reports.judged_advice import AdvisedCluster, judged_advice
from etcdpilot.planning.checks.learner_checks import release_of
from etcdpilot.planning.checks.stops import deleted_files, deleted_volumes


def with_judged_advice(plan: Plan, inputs: PlanningInput) -> Plan:
    """Check each manual step that the plan's refusals and warnings advise for its safety.

    A remedy is judged for the cluster as it is now, and a warning for the cluster after the plan.
    """
    now = cluster_of(inputs)
    then = replace(now, members=plan.end) if plan.steps else now
    return replace(
        plan,
        refusals=tuple(
            replace(refusal, remedy=judged_advice(refusal.remedy, now)) for refusal in plan.refusals
        ),
        warnings=tuple(judged_advice(each, then) for each in plan.warnings),
    )


def cluster_of(inputs: PlanningInput) -> AdvisedCluster:
    """Summarize the observed cluster for judging manual steps: members, releases, fragile data.

    The copies are not compared yet: the gate does that only for a plan without refusals.
    """
    entries = inputs.entries
    perishable = (*deleted_files(inputs), *deleted_volumes(inputs))
    return AdvisedCluster(
        inputs.observed.membership,
        aliases={as_hex(entry.id): name for name, entry in entries.items()},
        unwritten=frozenset(name for name, entry in entries.items() if not entry.client_urls),
        fragile={each.member: each.refusal.remedy for each in perishable},
        releases={name: release for name in entries if (release := release_of(name, inputs))},
        options={each.name: dict(each.options) for each in inputs.wanted.members},
    )
