"""The file with a member's revocation list, and the options that name it."""

from etcdpilot.model.etcd.etcd_options import available
from etcdpilot.model.spec.cluster import ClusterSpec, MemberSpec
from etcdpilot.model.spec.files import Files, FileSpec
from etcdpilot.model.spec.revocations import EMPTY_LIST, LIST_FILE, LIST_OPTIONS, RevocationList
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.rendering.certificate_files import files_owner


def list_path(member: MemberSpec) -> str:
    return f"{member.paths.tls}/{LIST_FILE}"


def users_list(spec: ClusterSpec) -> str:
    """Return the path of a list that the cluster file names, which is then the user's to keep."""
    for member in spec.members:
        for option, path in member.options:
            if option in LIST_OPTIONS and path not in ("", list_path(member)):
                return path
    return ""


def release_reads_list(spec: ClusterSpec) -> bool:
    """Tell whether this etcd has the options for a list. Before 3.3, it would not start."""
    return spec.version is None or all(available(name, spec.version) for name in LIST_OPTIONS)


def can_have_list(spec: ClusterSpec) -> bool:
    """Tell whether etcdpilot keeps the members' list, once they have one.

    It also does if `adopt` has found its list in their options, after the loss of the CA keys.
    """
    is_named = any(list_path(each) in dict(each.options).values() for each in spec.members)
    is_ours = spec.issues_certificates or (spec.encrypted and is_named)
    return spec.has_hosts and is_ours and release_reads_list(spec) and not users_list(spec)


def wanted_list(spec: ClusterSpec, recorded: RecordedState) -> RevocationList | None:
    """Return the list that all members get, or None if they get none."""
    return recorded.revoked if can_have_list(spec) else None


def list_file(spec: ClusterSpec, member: MemberSpec, revoked: RevocationList) -> FileSpec:
    return FileSpec(list_path(member), 0o644, files_owner(spec, member), revoked)


def list_options(spec: ClusterSpec, member: MemberSpec, recorded: RecordedState) -> dict[str, str]:
    if wanted_list(spec, recorded) is None:
        return {}
    return dict.fromkeys(LIST_OPTIONS, list_path(member))


def with_lists_to_read(spec: ClusterSpec, files: Files) -> Files:
    """Ask each member for its list, also if the state knows of none: it may be an older copy."""
    if not can_have_list(spec):
        return files
    lists = {each.name: (list_file(spec, each, EMPTY_LIST),) for each in spec.members}
    return {name: (*own, *lists.get(name, ())) for name, own in files.items()}
