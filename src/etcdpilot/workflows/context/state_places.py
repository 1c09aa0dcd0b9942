"""Finds where the state of a cluster is kept."""

import os
import sys
from pathlib import Path

from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.abilities import LockPlace
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.issuers import IMPORTED
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import CLIENT_CA, IDENTITY, OPERATOR
from etcdpilot.state.store import LAST_COPY_FILE, keep_elsewhere, keep_here, store_at


def state_of(wanted: ClusterSpec, root: Path) -> StateFolder:
    """From now on, `root` stands for this state in the whole process. Asks nobody yet."""
    if wanted.abilities.lock is LockPlace.LEASE:
        keep_in_secret(wanted, root.absolute())
    elif wanted.state is not None:
        from etcdpilot.workflows.context.shared_places import keep_in_store

        keep_in_store(wanted, root)
    else:
        require_never_shared(wanted, root)
        keep_here(root)
    return StateFolder(root)


def require_never_shared(wanted: ClusterSpec, root: Path) -> None:
    """The folder has only some copies of records then."""
    copy = root / LAST_COPY_FILE
    if os.path.exists(copy):  # noqa: PTH110  # pathlib raises if the folder is closed
        raise SpecError(
            f"The state of {wanted.name} is in a store, but the cluster file has no section `state`.",
            why=f"{copy} is the last copy of it.",
            remedy=Remedy(
                "If the repository has a newer cluster file, pull it.",
                f"To stop sharing, first run {mention('state export FILE')} with that section. Then, without it:",
                Command.shell("mv {} {}", copy, f"{copy}.old"),
                Command("state import FILE"),
            ),
        )


def keep_in_secret(wanted: ClusterSpec, root: Path) -> None:
    from etcdpilot.hosts.cluster_hosts import kube_of
    from etcdpilot.kube.api_types import LEASE, SECRET
    from etcdpilot.rendering.pods import labels_of, pods_of
    from etcdpilot.state.lease import ClusterLease
    from etcdpilot.state.named_object import NamedObject
    from etcdpilot.state.secret_store import RecordSecret

    require_no_records(wanted, root)
    pods, labels = pods_of(wanted), labels_of(wanted.name)
    secret, lease = (
        NamedObject(kube_of(pods), kind, pods.namespace, name, pods.kubectl(""), labels)
        for kind, name in ((SECRET, f"{wanted.name}-state"), (LEASE, f"{wanted.name}-lock"))
    )
    # Certificates of others are checked as files, wherever they come from.
    checked = (f"{IMPORTED}/", *(each.name for each in (*OPERATOR, CLIENT_CA)))
    copied = checked if wanted.tls.issuer.provided_files else ()
    before = store_at(root)
    if isinstance(before, RecordSecret) and (before.secret, before.copied) == (secret, copied):
        before.forget()  # it may hold the lock
    else:
        lock = ClusterLease(lease, lambda text: print(text, file=sys.stderr))
        keep_elsewhere(root, RecordSecret(secret, lock, root, copied))


def require_no_records(wanted: ClusterSpec, root: Path) -> None:
    """The copies of certificates would replace them."""
    if (root / IDENTITY.name).exists():
        raise SpecError(
            f"{root} has the state of a cluster on hosts, but {wanted.name} runs in Kubernetes.",
            why="Its state is in a Secret. It needs a directory of its own for local files.",
            remedy=Remedy("Name another directory:", Command("--state DIR …")),
        )
