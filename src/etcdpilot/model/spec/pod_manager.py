"""Advice for etcd in pods that a chart or a manifest has made: kubectl takes the place of
systemctl."""

from __future__ import annotations

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Command, Placeholder, Remedy, Word
from etcdpilot.model.spec.managers import BACKUP_FIRST, Manager, name_of


@dataclass(frozen=True, slots=True)
class Kubectl:
    """The options that lead kubectl to the pods."""

    namespace: str = "default"
    context: str = ""
    kubeconfig: str = ""

    @property
    def command(self) -> Command:
        chosen = Command.shell("kubectl").option("--kubeconfig", self.kubeconfig)
        return chosen.option("--context", self.context).option("-n", self.namespace)


@dataclass(frozen=True, slots=True)
class InPods(Manager):
    """`unit`: the pod of this member. `workload`: such as `statefulset/etcd`, if there is one.
    `joins_itself`: a script in each pod adds its member, as in Bitnami's image."""

    unit: str = ""
    kubectl: Kubectl = Kubectl()
    workload: str = ""
    joins_itself: bool = False

    @property
    def name(self) -> str:
        return "Kubernetes"

    @property
    def elsewhere(self) -> Manager:
        return InPods("", self.kubectl, self.workload, self.joins_itself)

    @property
    def owns_members(self) -> bool:
        return True

    @property
    def by_design(self) -> frozenset[str]:
        return frozenset({"CLU-029"})  # the names of Services resolve only in the cluster

    @property
    def owner(self) -> Word:
        return self.workload or Placeholder("KIND/NAME")

    @property
    def options_place(self) -> str:
        return f"The options are in the pod template of {self.workload or 'its pods'}, or in the values of its chart."

    @property
    def start(self) -> Command:
        return self.kubectl.command.plus("scale {} --replicas COUNT", self.owner)

    @property
    def stop(self) -> Command:
        return self.kubectl.command.plus("scale {} --replicas 0", self.owner)

    @property
    def restart(self) -> Remedy:
        return Remedy(self.kubectl.command.plus("delete pod {}", self.unit or Placeholder("POD")))

    @property
    def rolling_restart(self) -> Remedy:
        return Remedy(
            self.restart,
            "Do this for one pod after the other, the leader last. Before each, check that all members are healthy:",
            Command("status"),
        )

    @property
    def upgrade(self) -> Remedy:
        return Remedy(
            "Take a backup:",
            Command("backup save before-upgrade.db"),
            f"Then change the tag of the image in {self.workload or 'its pods'}, or in the values of its chart.",
        )

    @property
    def renewal(self) -> Remedy:
        return Remedy(
            "Put the new certificate into the Secret that the pods mount. etcd reads it within two minutes. For a "
            "new CA, restart one pod after the other."
        )

    @property
    def joining(self) -> Remedy:
        return Remedy(
            "Raise `replicaCount` in the values of the chart, and upgrade its release. Each new pod adds its member."
        )

    def after_removal(self, member: Word) -> Remedy:
        again = " Otherwise its pod adds it again." if self.joins_itself else ""
        return Remedy(
            f"Lower the replicas of {self.workload or 'its owner'}, unless {name_of(member)} joins again.{again}"
        )

    def replacement(self, member: Word) -> Remedy:
        return Remedy(
            "Only while the other members have a quorum, delete its volume and its pod. The script of the new pod "
            "replaces the member:",
            self.kubectl.command.plus("delete pvc data-{} --wait=false", member)
            if isinstance(member, str)
            else None,
            self.kubectl.command.plus("delete pod {}", member),
        )

    @property
    def restoring(self) -> Remedy:
        where = Command("init --namespace {}", self.kubectl.namespace)
        return Remedy(
            "Build a new cluster beside it, restore the backup there, and give its address to the clients:",
            where.option("--context", self.kubectl.context).plus("> cluster.yaml"),
            Command("restore FILE --of-another-cluster", selects=False),
        )

    @property
    def recovery(self) -> Remedy:
        return Remedy(BACKUP_FIRST, self.restoring)

    def steps_for(self, command: Command) -> Remedy | None:
        if command.verb in ("member add", "member replace") and not self.joins_itself:
            return None
        return Manager.steps_for(self, command)
