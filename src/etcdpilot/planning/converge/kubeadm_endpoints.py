"""Keeps kubeadm's configuration pointing at the members, once they are not its static pods."""

from collections.abc import Iterator

from etcdpilot.model.advice import Advice, Command
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.steps.consumer_steps import UpdateKubeadm
from etcdpilot.planning.converge.consumer_changes import reachable
from etcdpilot.rendering.consumer_files import access_of, named_paths


def kubeadm_updates(inputs: PlanningInput) -> Iterator[UpdateKubeadm]:
    """Yield a step for each Kubernetes cluster whose kubeadm configuration has other endpoints.

    There is none while a static pod stays a member: kubeadm would stop renewing its certificates.
    """
    wanted = inputs.wanted
    if any(member.is_static_pod for member in wanted.members):
        return
    handled: set[str] = set()
    for consumer, observed in reachable(inputs):
        if not isinstance(observed.kubeadm, Known) or observed.kubeadm.value.cluster in handled:
            continue
        config = observed.kubeadm.value
        access = access_of(consumer, observed, wanted, inputs.recorded)
        handled.add(config.cluster)
        paths: tuple[str, ...] = access.paths
        if wanted.encrypted and not wanted.issues_certificates:
            paths = named_paths(consumer, observed.files)
        if not config.names(access.urls):
            yield UpdateKubeadm(consumer.title, access.urls, paths)


def kubeadm_warnings(inputs: PlanningInput) -> Iterator[Advice]:
    """Warn if no API server could show kubeadm's configuration."""
    configs = [observed.kubeadm for _, observed in reachable(inputs)]
    unread = next((each for each in configs if isinstance(each, Unknown)), None)
    if unread is not None and not any(isinstance(each, Known) for each in configs):
        yield (
            f"It is not known whether kubeadm's configuration names the members: {unread.why} Run "
            + Command("apply")
            + " again when Kubernetes answers."
        )
