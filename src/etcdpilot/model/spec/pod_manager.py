"""Advice for etcd in pods that a chart or a manifest has made: kubectl takes the place of
systemctl."""

from copy import replace
from dataclasses import dataclass
from typing import ClassVar

from msgspec import Struct

from etcdpilot.model.advice import Act, Command, Placeholder, Remedy, ShellSyntax, Word, instruct
from etcdpilot.model.spec.managers import BACKUP_FIRST, Manager, copy_first, name_of
from etcdpilot.model.spec.pod_spec import GROUP

RETAIN = '{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}'
RELEASE = '{"metadata":{"finalizers":null}}'
BINDING = 'go-template={"spec":{"claimRef":{"uid":"{{.metadata.uid}}"}}}'
UNDER_REPAIR = f"{GROUP}/repair"  # its value: the replicas to come back to, or REJOINING
REJOINING = "rejoining"
REPAIR = Command("repair")
OLDER_CLAIM = "its claim is older than those of most members"


def helm_values(*values: str) -> Remedy:
    return Remedy(
        "Add this to your `helm upgrade`. The names are Bitnami's. In a subchart, put `etcd.` before them:",
        Command.shell("--no-hooks").option("--set", *values),
    )


class Kubectl(Struct, frozen=True):
    """The options that lead kubectl to the pods."""

    namespace: str = "default"
    context: str = ""
    kubeconfig: str = ""

    @property
    def command(self) -> Command:
        chosen = Command.shell("kubectl").option("--kubeconfig", self.kubeconfig)
        return chosen.option("--context", self.context).option("-n", self.namespace)

    def retaining(self, volume: str) -> Command:
        return self.command.plus("patch pv {} -p {}", volume, RETAIN)

    def claiming_again(self, claim: str, volume: str) -> Command:
        """A deletion cannot be undone. So it is finished, and an equal claim gets the volume.
        That would also finish the deletion of a Terminating volume: see `check_of_volumes`."""
        kubectl = self.command
        binding = kubectl.plus("get pvc {} -o {}", claim, BINDING)
        return (
            self.retaining(volume)
            .plus("&& {} patch pvc {} -p {} -o json", kubectl.words, claim, RELEASE)
            .plus("| {} create -f -", kubectl.words)
            .plus("&& {} patch pv {}", kubectl.words, volume)
            .plus("-p {}", ShellSyntax(f'"$({binding.line()})"'))
        )


class MemberVolume(Struct, frozen=True):
    """The claim that has the data directory of a member."""

    member: str
    pod: str
    claim: str
    is_older: bool = False  # a quorum may have formed without it
    doomed: str = ""  # its PersistentVolume, if the claim was deleted and only the pod holds it
    is_terminating: bool = False  # that volume too; False also if it cannot be read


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
    obstacle: str = ""  # why `repair` leaves the volumes alone
    has_claims: bool = True
    is_since_11: bool = False  # the release of Bitnami's chart
    has_shell: ClassVar[bool] = False

    @property
    def can_learn(self) -> bool:
        """Tell whether a pod may rejoin as a learner.

        Before chart 11, Bitnami's script runs `member update`, which makes a `HiddenLearner`.
        Without a claim, each release of it adds its member as a voter.
        """
        return not self.joins_itself or (self.is_since_11 and self.has_claims)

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
    def namespace(self) -> str:
        return self.kubectl.namespace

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
        return self.kubectl.command.plus("scale {} --replicas 0", self.owner).doing(Act.STOP_ALL)

    @property
    @copy_first
    def restart(self) -> Remedy:
        return Remedy(
            self.kubectl.command.plus("delete pod {}", self.unit or Placeholder("POD")).doing(
                Act.RESTART
            )
        )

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
            instruct(
                f"Then change the tag of the image in {self.workload or 'its pods'}, or in the values of its chart.",
                Act.UPGRADE,
            ),
        )

    @property
    @copy_first
    def renewal(self) -> Remedy:
        return Remedy(
            instruct(
                "Put the new certificate into the Secret that the pods mount. etcd reads it within two minutes. For a "
                "new CA, restart one pod after the other.",
                Act.RESTART,
            )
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

    def replacement(self, member: Word) -> Remedy:
        if not self.obstacle:
            return Remedy("Keep its volume. This compares the data, and repairs it:", REPAIR)
        return Remedy(
            f"Keep the volume of {name_of(member)}: a quorum does not prove that the others have its keys.",
            self.refusal,
        )

    @property
    def refusal(self) -> str:
        return self.obstacle and f"etcdpilot does not repair these pods: {self.obstacle}."

    def new_volume(self, pod: str) -> Remedy:
        """Delete the claim only if Kubernetes has agreed to keep its volume."""
        kubectl, volume = self.kubectl.command, self.volume_of(pod)
        claim = volume.claim if volume else Placeholder("CLAIM")
        name = kubectl.plus("get pvc {} -o {}", claim, "jsonpath={.spec.volumeName}")
        keep = kubectl.plus("patch pv {} -p {}", ShellSyntax(f'"$({name.line()})"'), RETAIN)
        release = keep.plus("&& {} delete pvc {} --wait=false", kubectl.words, claim).doing(
            Act.STOP, on=[pod]
        )
        when = "If its volume is gone for good with its node, delete that node. Then:"
        return Remedy(
            when,
            release,
            kubectl.plus("delete pod {}", pod).doing(Act.STOP, Act.SET_ASIDE, on=[pod]),
            self.refusal or REPAIR,
        )

    def claiming_again(self, volume: MemberVolume) -> Command:
        return self.kubectl.claiming_again(volume.claim, volume.doomed)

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
        is_in_place = self.has_claims and not self.obstacle
        return Remedy(REPAIR) if is_in_place else Remedy(BACKUP_FIRST, self.restoring)

    def steps_for(self, command: Command) -> Remedy | None:
        if command.verb in ("member add", "member replace") and not self.joins_itself:
            return None
        return Manager.steps_for(self, command)
