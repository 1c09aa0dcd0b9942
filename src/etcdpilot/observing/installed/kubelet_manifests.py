"""Reads the manifests of etcd as the kubelet does: every file of its folder that is not hidden,
whatever its name is. Of several files with one pod, the last in the order of names wins."""

from collections.abc import Iterator
from contextlib import suppress

from etcdpilot.model.spec.managers import MANIFEST, MANIFESTS, EtcdManifest
from etcdpilot.model.state.installed import MachineAccess


def manifests_by_member(machine: MachineAccess) -> Iterator[tuple[EtcdManifest, ...]]:
    """Group the files that compete for one member. The one that runs is the last of its group.

    Raise PermissionError if only root can read them.
    """
    waiting = sorted(etcd_manifests(machine), key=lambda each: each.path != MANIFEST)
    while waiting:
        first = waiting[0]
        rivals = [each for each in waiting if each.competes_with(first)]
        waiting = [each for each in waiting if each not in rivals]
        yield tuple(sorted(rivals, key=lambda each: (each.name == first.name, each.path)))


def etcd_manifests(machine: MachineAccess) -> Iterator[EtcdManifest]:
    names = (each for each in machine.names(MANIFESTS) if not each.startswith("."))
    paths = sorted({MANIFEST, *(f"{MANIFESTS}/{name}" for name in names)})
    machine.expect(paths)
    for path in paths:
        try:
            text = machine.read(path).decode("utf-8-sig", errors="replace")
        except OSError as error:
            if isinstance(error, PermissionError) and path.startswith(f"{MANIFESTS}/etcd"):
                raise
            continue
        if "-client-urls" in text:
            from etcdpilot.rendering.static_pod_options import parse_manifest

            with suppress(ValueError):
                yield parse_manifest(path, text)
