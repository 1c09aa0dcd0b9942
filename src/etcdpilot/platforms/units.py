"""Compares a unit with the one on the host, and with the environment file of the user."""

from collections.abc import Iterator

from etcdpilot.libs.systemd_files import file_variables
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster import MemberSpec
from etcdpilot.model.spec.files import FileSpec, Text
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.rendering.env_file import HEADER
from etcdpilot.rendering.options import Options, variable
from etcdpilot.rendering.unit_quoting import glob_path

# They are never flags. The cluster file refuses them too.
UNSUPPORTED = ("ETCD_WAL_DIR", "ETCD_CONFIG_FILE", "ETCD_FORCE_NEW_CLUSTER")


def needs_restart(unit: FileSpec, member: MemberSpec, host: HostObservation) -> bool:
    """Whether a changed unit would run etcd differently. Options for a first start make no
    difference, and neither does an environment file of the user that sets nothing."""
    there = host.file(unit.path)
    if there is None or not isinstance(unit.content, Text):
        return there is not None
    before, after = without_initial(there.text), without_initial(unit.content.text)
    if path := member.service.users_env_file:
        theirs, line = host.file(path), f"EnvironmentFile=-{glob_path(path)}"
        if (theirs is None or not file_variables(theirs.text)) and line not in before:
            after = [each for each in after if each != line]
    return before != after


def without_initial(unit: str) -> list[str]:
    return [
        line for line in unit.splitlines() if "--initial-" not in line and "--discovery" not in line
    ]


def environment_refusals(
    member: MemberSpec, host: HostObservation, options: Options
) -> Iterator[Refusal]:
    """The user's environment file sets options that only etcdpilot may set. etcd does not start if
    an option is set there and as a flag."""
    path = member.service.users_env_file
    there = host.file(path) if path else None
    if there is None:
        return
    flags = {variable(option) for option in options}
    assigned = file_variables(there.text)
    twice = tuple(name for name in assigned if name in flags)
    unsupported = tuple(name for name in assigned if name in UNSUPPORTED)
    reasons = []
    if twice:
        reasons.append("etcd does not start when the new unit sets the same option as a flag.")
    if unsupported:
        reasons.append(f"etcdpilot does not support {listed(unsupported)}.")
    if reasons:
        # The unit may still read a file that etcdpilot has written for another `style`.
        remove = "" if there.text.startswith(HEADER) else f"Remove these lines from {path}, or: "
        yield Refusal(
            f"{path} on the host of {member.name} sets {listed(twice + unsupported)}, which is not allowed there.",
            " ".join(reasons),
            f"{remove}Remove `env-file` from the cluster file, and run this again.",
            "REF-019",
            members=(member.name,),
        )
