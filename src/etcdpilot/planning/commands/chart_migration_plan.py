"""Plans `migrate --pods`: our members join the cluster of a chart, its Services switch to them, and
its pods leave. The old members are the `former` ones of the cluster."""

from collections.abc import Iterator
from copy import replace

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.pod_spec import CLUSTER_LABEL
from etcdpilot.model.state.member_state import described
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.old_chart import KEEP_NAMES, UPGRADE_HOOK, OldChart
from etcdpilot.model.steps.adoption_steps import CopyTokenKey, RetireOldPod, SwitchService, TryAlias
from etcdpilot.model.steps.steps import SaveSnapshot, Step
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.checks.given import given_refusals
from etcdpilot.planning.checks.old_chart_checks import in_chart
from etcdpilot.planning.converge.member_changes import membership_steps
from etcdpilot.rendering.pods import pods_of, token_secret


def move_in_plan(inputs: PlanningInput, chart: OldChart) -> Plan:
    if refusals := (*file_refusals(inputs, chart), *member_refusals(inputs, chart)):
        return plan_of(inputs, refusals=refusals)
    return plan_of(inputs, steps(inputs, chart), warnings=warnings(inputs, chart))


def steps(inputs: PlanningInput, chart: OldChart) -> Iterator[Step]:
    """All new members vote before a client moves, and all clients move before an old member leaves.

    A StatefulSet loses its pods from the last one down. Each stops before its member is removed:
    otherwise the kubelet would restart it, and Bitnami's script would delete its data and add it
    again as a voter.
    """
    wanted = inputs.wanted
    if not wanted.names & inputs.entries.keys():
        if chart.headless:
            yield TryAlias(chart.name)
        yield SaveSnapshot(because="the members change")
    if chart.token_secret:
        yield CopyTokenKey(chart.token_secret, token_secret(wanted.name))
    staying = tuple(each for each in wanted.former if each.name in inputs.entries)
    together = replace(wanted, members=(*wanted.members, *staying), former=())
    yield from membership_steps(replace(inputs, wanted=together))
    for service in chart.services:
        yield SwitchService(service, chart.name)
    for ordinal in reversed(range(last_ordinal(inputs, chart) + 1)):
        entry = inputs.entries.get(chart.member(ordinal))
        yield RetireOldPod(
            chart.member(ordinal),
            as_hex(entry.id) if entry else "",
            chart.name,
            ordinal,
            chart.headless,
        )


def last_ordinal(inputs: PlanningInput, chart: OldChart) -> int:
    """An interrupted step may have scaled down, and not removed the member. The step for 0
    also ends the operation."""
    ordinals = range(len(inputs.wanted.former))
    listed_ones = [each for each in ordinals if chart.member(each) in inputs.entries]
    return max(0, chart.replicas - 1, *listed_ones)


def file_refusals(inputs: PlanningInput, chart: OldChart) -> Iterator[Refusal]:
    wanted = inputs.wanted
    schemes = {each.advertise_client_urls[0].partition(":")[0] for each in wanted.former}
    if other := schemes - {"https" if wanted.encrypted else "http"}:
        setting = "tls: {mode: off}" if wanted.encrypted else "tls.secrets"
        yield Refusal(
            f"The members of statefulset/{chart.name} use {min(other)}, so the new ones must too.",
            "Its clients would be cut off. You can change the TLS settings afterwards.",
            f"Write `{setting}` into the cluster file.",
            "REF-037",
        )
    yield from given_refusals(inputs)
    if len(wanted.members) < 2:
        yield Refusal(
            "The move needs at least two new members.",
            "The last old pod stops while it still counts as a voter.",
            "Write `members: 3` into the cluster file. You can remove members afterwards.",
            "I2",
        )
    running = (x.version for x in inputs.observed.etcd.answers.values())
    oldest = min(map(Version.parse, running), default=None)
    if oldest and wanted.version and wanted.version.line != oldest.line:
        yield Refusal(
            f"The new members would run etcd {wanted.version}, but the old ones run {oldest}.",
            "They must have the same minor release. You can upgrade afterwards.",
            f"Set `etcd.version` to {oldest} in the cluster file.",
            "I19",
        )
    if {dict(each.options).get("auth-token", "simple") for each in wanted.members} != {chart.token}:
        yield Refusal(
            "The new members would not accept the tokens of the old ones.",
            "Clients keep their tokens when they move to another member.",
            f"Set `auth-token: {chart.token}` below `etcd.options` in the cluster file.",
            "REF-037",
        )
    if chart.naming_pods:
        yield Refusal(
            f"Clients use the names of the old pods: {listed(chart.naming_pods)}.",
            "Through these names, the upgrade hook of the chart would remove the new members.",
            Remedy(UPGRADE_HOOK, keeping_names(inputs, chart)),
            "I24",
        )
    if chart.lost_shields:
        yield Refusal(
            f"The new pods would lack the protection of {listed(chart.lost_shields)}.",
            "No NetworkPolicy selects them, so every pod could reach the data.",
            f"Create one for the pods with the label {CLUSTER_LABEL}={wanted.name}. Let it admit these "
            "pods, the old ones, and your clients.",
            "REF-037",
        )
    if chart.selecting_ours:
        yield Refusal(
            f"{listed(chart.selecting_ours)} would select the new pods by their labels.",
            "Clients would get members that have no data yet.",
            "Choose another `name` in the cluster file.",
            "I24",
        )


def member_refusals(inputs: PlanningInput, chart: OldChart) -> Iterator[Refusal]:
    wanted, members = inputs.wanted, inputs.observed.membership
    doctor = in_chart(Command("doctor"), pods_of(wanted), chart.name)
    strangers = tuple(sorted(inputs.entries.keys() - wanted.names - wanted.former_names))
    if strangers or chart.replicas > len(wanted.former):
        yield Refusal(
            f"statefulset/{chart.name} or its members have changed since the move began.",
            f"{listed(strangers)} did not belong to them." if strangers else "It has more pods.",
            Remedy("Scale it back, and remove the members that have no pod. To see them:", doctor),
            "I24",
        )
    next_one = chart.member(last_ordinal(inputs, chart))
    has_joined = wanted.names <= members.voters
    down = {
        name: members.standing_of(name)
        for name, state in members.states
        if state is MemberState.DOWN and not (has_joined and name == next_one)
    }
    if down:
        yield Refusal(
            f"The cluster cannot be moved while {described(down)}.",
            "One more failure could stop it.",
            Remedy("Start the new members:", Command("up"))
            if down.keys() <= wanted.names
            else Remedy("To see the cause, and what to do:", doctor),
            "I8",
        )


def warnings(inputs: PlanningInput, chart: OldChart) -> Iterator[Advice]:
    yield "From now on, do not upgrade or remove the chart while clients use its Services."
    yield UPGRADE_HOOK
    if chart.synced_by:
        yield f"{chart.synced_by} manages statefulset/{chart.name}, and would undo these steps. Suspend that first."
    if not chart.headless:
        yield "The names of the old pods will not work any more. Clients must use a Service."
    if chart.hook_needs_names:
        yield keeping_names(inputs, chart)
    if chart.dropped:
        yield f"The new pods do not get these settings of the old ones: {listed(chart.dropped)}."
    if chart.policies:
        yield (
            f"The old pods are limited by {listed(chart.policies)}. First let them and the new pods, which have the label "
            f"{CLUSTER_LABEL}={inputs.wanted.name}, reach each other."
        )
    if chart.jobs:
        yield (
            f"Removing the chart removes its Jobs: {listed(chart.jobs)}. For backups and defragmentation, write `backup` into "
            "the cluster file, and run after the move: " + Command("upkeep install")
        )


def keeping_names(inputs: PlanningInput, chart: OldChart) -> Remedy:
    return Remedy(
        "If clients need the names of the old pods, switch that Job off now. Then confirm it, before the move:",
        pods_of(inputs.wanted).kubectl("annotate statefulset/{} {}=true", chart.name, KEEP_NAMES),
    )
