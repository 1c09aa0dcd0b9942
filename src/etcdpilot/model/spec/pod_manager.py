"""Advice for etcd in pods that a chart or a manifest has made: kubectl takes the place of
systemctl."""

from __future__ import annotations

from dataclasses import replace

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Command, Placeholder, Remedy, ShellSyntax, Word
from etcdpilot.model.spec.managers import BACKUP_FIRST, Manager, copy_first, name_of

RETAIN = '{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}'
ON_DELETE = '{"spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}'
OLDER_CLAIM = "its claim is older than those of most members"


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
class MemberVolume:
    """The claim that has the data directory of a member."""

    member: str
    pod: str
    claim: str
    data: str
    image: str  # with sleep and tar
    reader: str  # a pod that mounts the claim read-only, as JSON
    is_older: bool = False  # a quorum may have formed without it


@dataclass(frozen=True, slots=True)
class InPods(Manager):
    """`unit`: the pod of this member. `workload`: such as `statefulset/etcd`, if there is one.
    `joins_itself`: a script in each pod adds its member, as in Bitnami's image."""

    unit: str = ""
    kubectl: Kubectl = Kubectl()
    workload: str = ""
    joins_itself: bool = False
    cluster_state: str = ""  # ETCD_INITIAL_CLUSTER_STATE, which Bitnami's chart sets before 11
    volumes: tuple[MemberVolume, ...] = ()

    @property
    def page(self) -> str:
        return (
            "https://github.com/bitnami/charts/tree/main/bitnami/etcd" if self.joins_itself else ""
        )

    @property
    def name(self) -> str:
        return "Kubernetes"

    @property
    def elsewhere(self) -> Manager:
        return replace(self, unit="")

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
    @copy_first
    def restart(self) -> Remedy:
        return Remedy(self.kubectl.command.plus("delete pod {}", self.unit or Placeholder("POD")))

    @property
    @copy_first
    def rolling_restart(self) -> Remedy:
        return Remedy(
            self.restart,
            "Do this for one pod after the other, the leader last. Before each, check that all members are healthy:",
            Command("status"),
        )

    @property
    @copy_first
    def upgrade(self) -> Remedy:
        return Remedy(
            BACKUP_FIRST,
            f"Then change the tag of the image in {self.workload or 'its pods'}, or in the values of its chart.",
        )

    @property
    @copy_first
    def renewal(self) -> Remedy:
        return Remedy(
            "Put the new certificate into the Secret that the pods mount. etcd reads it within two minutes. For a "
            "new CA, restart one pod after the other."
        )

    @property
    @copy_first
    def joining(self) -> Remedy:
        return Remedy(
            "Set `initialClusterState: existing` if the chart has that value: with `new`, the new pods form a "
            "second, empty cluster.",
            "Raise `replicaCount` in the values of the chart, and upgrade its release. Each new pod adds its member.",
        )

    @copy_first
    def after_removal(self, member: Word) -> Remedy:
        again = " Otherwise its pod adds it again." if self.joins_itself else ""
        return Remedy(
            f"Lower the replicas of {self.workload or 'its owner'}, unless {name_of(member)} joins again.{again}"
        )

    def volume_of(self, member: Word) -> MemberVolume | None:
        return next((each for each in self.volumes if member in (each.member, each.pod)), None)

    def comparison(self, member: Word) -> Remedy:
        """Show the history on a member's volume beside that of the running members."""
        volume = self.volume_of(member)
        archive, snapshot = f"{name_of(member)}.tar", f"{name_of(member)}.db"
        sign = f": {OLDER_CLAIM}" if volume and volume.is_older else ""
        return Remedy(
            BACKUP_FIRST,
            f"The volume of {name_of(member)} may hold a separate history{sign}. A quorum does not prove that the "
            f"others have its keys. Unless it is gone, pack its data directory into {archive}.",
            self._packing(volume, archive) if volume else None,
            "See the number of keys and the last revision of each history. --keys lists the keys:",
            Command("recover data {} --out {}", archive, snapshot, selects=False),
            Command("backup show {}", snapshot, selects=False),
            Command("backup show before-recovery.db", selects=False),
            f"If you need the keys of {name_of(member)}, keep its volume, and use {snapshot} as FILE.",
            self.restoring,
        )

    def _packing(self, volume: MemberVolume, archive: str) -> Remedy:
        kubectl, reader = self.kubectl.command, f"read-{volume.pod}"
        return Remedy(
            kubectl.plus("run {} --image {} --overrides {}", reader, volume.image, volume.reader),
            kubectl.plus("wait pod/{} --for condition=Ready --timeout 3m", reader),
            kubectl.plus("exec {} -- tar -cf - -C {} member > {}", reader, volume.data, archive),
            kubectl.plus("delete pod {}", reader),
        )

    @copy_first
    def replacement(self, member: Word) -> Remedy:
        volume = self.volume_of(member)
        return Remedy(
            self.comparison(member),
            "Go on only if you choose the history of the others instead, and they have a quorum.",
            self._preparation(member) if self.cluster_state else None,
            "Keep the old volume, and let a new pod join with an empty one:",
            self._releasing(volume.claim) if volume else None,
            self.kubectl.command.plus("delete pod {}", volume.pod if volume else member),
            "When it has joined, upgrade the chart with `initialClusterState: existing`, and set the "
            "`updateStrategy` of the StatefulSet back."
            if self.cluster_state == "new"
            else None,
        )

    def _preparation(self, member: Word) -> Remedy:
        """Before chart 11, the script keeps an old entry, and with `new` it does not join."""
        removal = Remedy("Remove the member, if it is listed:", Command("member remove {}", member))
        if self.cluster_state != "new":
            return removal
        kubectl = self.kubectl.command
        return Remedy(
            removal,
            "Let empty pods join, without restarting the others:",
            kubectl.plus("patch {} -p {}", self.owner, ON_DELETE),
            kubectl.plus("set env {} ETCD_INITIAL_CLUSTER_STATE=existing", self.owner),
        )

    def _releasing(self, claim: str) -> Command:
        """Delete the claim only if Kubernetes has agreed to keep its volume."""
        kubectl = self.kubectl.command
        name = kubectl.plus("get pvc {} -o {}", claim, "jsonpath={.spec.volumeName}")
        keep = kubectl.plus("patch pv {} -p {}", ShellSyntax(f'"$({name.line()})"'), RETAIN)
        return keep.plus("&& {} delete pvc {} --wait=false", kubectl.words, claim)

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
