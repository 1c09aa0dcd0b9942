"""Whether etcd starts on the processor of a host."""

from etcdpilot.model.etcd.supported_processors import CONSENT, needs_consent
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.state.observation import HostObservation


def processor_refusal(
    version: Version, member: MemberSpec, host: HostObservation
) -> Refusal | None:
    """Only the user can accept what etcd calls unsupported, so etcdpilot does not set the variable
    in a unit by itself."""
    processor = host.machine.architecture
    is_in_unit = any(CONSENT in value for _, value in member.service.settings)
    has_it_now = host.process is not None and CONSENT in dict(host.process.environment)
    is_in_own_file = has_it_now and bool(member.service.users_env_file)
    if not needs_consent(version, processor) or is_in_unit or is_in_own_file:
        return None
    return Refusal(
        f"etcd {version} would not start on {member.name}, whose processor is {processor}.",
        f"etcd supports {processor} only from 3.5 on. Older releases exit unless {CONSENT} is set.",
        "Use etcd 3.5 or newer. To run this release anyway, add this below `hosts` in the cluster file:\n"
        f"    service: {{settings: {{Environment: {CONSENT}={processor}}}}}",
        "I19",
    )
