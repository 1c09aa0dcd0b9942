"""While `migrate --pods` is not finished, the members of the chart need ours for their quorum."""

from collections.abc import Iterator

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.spec.pod_manager import Kubectl
from etcdpilot.model.spec.pod_spec import PodsSpec
from etcdpilot.model.state.old_chart import OLD


def in_chart(command: Command, pods: PodsSpec | Kubectl, stateful_set: str) -> Command:
    """Add to a command the options that select the pods of this StatefulSet."""
    command = command.plus("--pods {}/{}", pods.namespace, stateful_set)
    return command.option("--context", pods.context).option("--kubeconfig", pods.kubeconfig)


def takeover_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse `destroy` during `migrate --pods`, while the old members need ours for a quorum."""
    wanted, listed = inputs.wanted, inputs.entries
    old = [
        member.name
        for member in wanted.former
        if member.name.startswith(OLD) and member.name in listed
    ]
    ours = [as_hex(listed[name].id) for name in sorted(wanted.names & listed.keys())]
    if wanted.pods is None or not (old and ours and inputs.has_quorum):
        return
    name = old[0].removeprefix(OLD).rpartition("-")[0]
    yield Refusal(
        f"{wanted.name} and statefulset/{name} are one cluster now.",
        "Without the new members, the old ones could lose their quorum.",
        Remedy(
            "Finish the move:",
            Command("migrate --pods {}/{}", wanted.pods.namespace, name),
            "Or, if no Service was switched yet, remove the new members:",
            *(in_chart(Command("member remove {}", each), wanted.pods, name) for each in ours),
            THEN_AGAIN,
        ),
        "I2",
    )
