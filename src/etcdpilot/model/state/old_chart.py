"""A StatefulSet that `migrate` takes over, as Kubernetes shows it."""

from msgspec import Struct

OLD = "old-"  # before the name of its pod, because the new members may have the same names
KEEP_NAMES = "etcdpilot.invalid/keep-pod-names"  # an annotation of the StatefulSet
UPGRADE_HOOK = (
    "Before any upgrade or sync of the chart, set its `preUpgradeJob.enabled: false`, or `etcd.enabled: false` in the "
    "chart that includes it. Since Bitnami's chart 11, that Job removes all members but its own, if it reaches them. "
    "The first releases of 11 lack the switch."
)


class OldChart(Struct, frozen=True):
    """`services`: those that still lead clients to its pods. `headless`: the Service that gives the
    pods their names; empty if these names cannot be kept. `token`: its option `auth-token`, as the
    new members need it. `token_secret`: has the key for that, and is not copied yet."""

    name: str
    replicas: int
    services: tuple[str, ...] = ()
    headless: str = ""
    token: str = "simple"
    token_secret: str = ""
    selecting_ours: tuple[str, ...] = ()  # its objects whose selectors match the new pods
    synced_by: str = ""  # a program that would undo changes
    hook_needs_names: bool = False  # the names of its pods are given up, to keep its hook away
    naming_pods: tuple[str, ...] = ()  # objects of clients that would then be cut off
    dropped: tuple[str, ...] = ()  # settings of its pods that the new ones lack
    policies: tuple[str, ...] = ()
    jobs: tuple[str, ...] = ()
    lost_shields: tuple[str, ...] = ()  # policies that keep clients away, if ours would have none

    def pod(self, ordinal: int) -> str:
        return f"{self.name}-{ordinal}"

    def member(self, ordinal: int) -> str:
        return OLD + self.pod(ordinal)
