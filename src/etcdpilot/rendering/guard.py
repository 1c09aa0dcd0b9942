"""The script that runs before every start, and keeps a member from starting with the wrong data.

A voter that starts again with an empty disk could vote for a leader that lacks acknowledged writes,
which would then be lost. Members that have missed a restore could form the old cluster again.

Hosts only need sh, coreutils and the etcdctl beside etcd.
"""

import shlex

from etcdpilot.model.spec.cluster import ClusterSpec, MemberSpec
from etcdpilot.rendering.guard_script import GUARD

HEADER = "#!/bin/sh\n# Written by etcdpilot. Runs before every start of this member"
ETCDCTL = " # etcdctl and its options"


def guard_text(spec: ClusterSpec, member: MemberSpec) -> str:
    """Return the script, with the command by which this member asks its peers.

    That is no argument of the script, because a change of the unit would restart the member.
    """
    return GUARD.replace(ETCDCTL, f" {shlex.join(peer_client(spec, member))}{ETCDCTL}")


def peer_client(spec: ClusterSpec, member: MemberSpec) -> tuple[str, ...]:
    """Return etcdctl with a certificate whose key the member's user may read.

    That of a peer is always made for calls to others, but counts only if it has the clients' CA.
    """
    etcdctl = f"{member.paths.bin}/etcdctl"
    if not spec.encrypted:
        return (etcdctl,)
    files = spec.certificate_paths(member)
    cert, key = files.server_cert, files.server_key
    if spec.tls.single_authority:
        cert, key = files.peer_cert, files.peer_key
    return (etcdctl, f"--cacert={files.client_ca}", f"--cert={cert}", f"--key={key}")


def is_guard(text: str) -> bool:
    """Tell whether this is the script, as any release of etcdpilot writes it."""
    return text.startswith(HEADER)


def guard_path(member: MemberSpec) -> str:
    return f"{member.paths.config}/guard.sh"


def guard_words(member: MemberSpec) -> tuple[str, ...]:
    """The guard with its arguments."""
    wal = (member.paths.wal,) if member.paths.wal else ()
    return (guard_path(member), member.paths.data, member.paths.marker, member.name, *wal)
