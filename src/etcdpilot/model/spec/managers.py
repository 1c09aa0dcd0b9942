"""What manages an etcd that etcdpilot has not built: a plain systemd unit, kubeadm, k3s, RKE2 or
k0s.

Rules and planners ask `MemberWays` for the steps that do what a command of etcdpilot is for, so
that none of them asks which manager it is.
"""

import re
from collections.abc import Callable
from copy import replace
from dataclasses import dataclass
from datetime import datetime
from functools import wraps
from typing import ClassVar, Concatenate

from msgspec import Struct

from etcdpilot.model.advice import (
    RESTORE_ON_HOSTS,
    Act,
    Advice,
    Command,
    Placeholder,
    Remedy,
    Word,
    instruct,
)

MANIFESTS = "/etc/kubernetes/manifests"
MANIFEST = f"{MANIFESTS}/etcd.yaml"
BEFORE_REBOOT = Remedy(
    "Before you reboot its host, check that a failure is tolerated: " + Command("status"),
    "If the member is the leader, hand over: " + Command("member move-leader"),
)
BACKUP_FIRST = Remedy(
    "Save a backup, if a member still answers:", Command("backup save before-recovery.db")
)
OF_KUBELET = Remedy(
    "The kubelet stops etcd if its `livenessProbe` or `startupProbe` fails, or if the kubelet and "
    "containerd use different cgroup drivers. Both must use systemd, or neither. With kubeadm, run on its node:",
    Command.shell("grep cgroupDriver /var/lib/kubelet/config.yaml"),
    Command.shell("containerd config dump | grep SystemdCgroup"),
)
ONE_BY_ONE = "Do this on one host after the other, the leader last. Before each, check that all members are healthy:"
# etcdutl marks the bumped revisions as compacted, so that the caches of Kubernetes list again.
RESTORE = Command.shell(
    "etcdutl snapshot restore SNAPSHOT --data-dir DIR --name NAME --initial-advertise-peer-urls PEER-URL "
    "--initial-cluster MEMBERS --bump-revision 1000000000 --mark-compacted"
)
AS_SNAPSHOT = Remedy(
    "If the backup is compressed, an archive, a data directory or a copy of member/snap/db, first make SNAPSHOT of it:",
    Command("recover data BACKUP --out SNAPSHOT", selects=False),
)
RESTORE_VALUES = (
    "DIR, NAME and PEER-URL are those of that member. MEMBERS is NAME=PEER-URL of every member that is "
    "restored, with commas. etcdutl is in etcd's release archive: https://etcd.io/docs/latest/install/"
)


def copy_first[AnyManager: "Manager", **Arguments](
    steps: Callable[Concatenate[AnyManager, Arguments], Remedy],
) -> Callable[Concatenate[AnyManager, Arguments], Remedy]:
    """Make these steps begin with the caveat of their manager, if it has one."""

    @wraps(steps)
    def marked(manager: AnyManager, /, *args: Arguments.args, **kwargs: Arguments.kwargs) -> Remedy:
        return manager.with_caveat(steps(manager, *args, **kwargs))

    return marked


@dataclass(frozen=True, slots=True)
class Manager:
    """A plain systemd unit. This is also assumed if the hosts are not known."""

    unit: str = "etcd"
    stopped_by: ClassVar[Advice] = ""  # why it may stop etcd and start it again, without a command
    is_outside_systemd: ClassVar[bool] = False  # neither a unit nor the kubelet applies changes
    has_shell: ClassVar[bool] = True  # our scripts can run beside its etcd

    @property
    def name(self) -> str:
        return "systemd"

    @property
    def elsewhere(self) -> Manager:
        """As it is likely to be on the other hosts."""
        return self

    @property
    def page(self) -> str:
        """The maker's instructions, if no test can run the maker's program. Otherwise empty."""
        return ""

    @property
    def copying(self) -> Remedy:
        return BACKUP_FIRST

    @property
    def notice(self) -> str:
        return f"These steps were never run with the real program. Compare them with {self.page}"

    def with_caveat(self, steps: Advice) -> Remedy:
        """Say once how far the steps were tried, and put a copy of the data before them."""
        if not self.page:
            return Remedy(steps)
        caveat = Remedy(self.notice, self.copying).lines()
        rest = (line for line in Remedy(steps).lines() if line not in caveat)
        return Remedy(*caveat, *rest, edits=Remedy(steps).edits)

    @property
    def owns_members(self) -> bool:
        """Whether members must join through it. A learner that was added by hand blocks that."""
        return False

    @property
    def can_start(self) -> bool:
        """Whether etcdpilot may run `stop` and `start`. Otherwise they are steps for a person."""
        return True

    @property
    def can_be_adopted(self) -> bool:
        return self.name == PLAIN.name

    @property
    def allows_repair(self) -> bool:
        return self.can_be_adopted or isinstance(self, Kubeadm)

    @property
    def serves_only_its_node(self) -> bool:
        """Whether its members accept clients only on the loopback address, by design."""
        return False

    @property
    def namespace(self) -> str:
        """Where the names of its members are unique, or "" if they are hosts."""
        return ""

    @property
    def by_design(self) -> frozenset[str]:
        """The codes of findings that describe how it sets up every cluster."""
        return frozenset()

    @property
    def client_certificate(self) -> str:
        """That of its kube-apiserver, from the folder of etcd's CA, if no manifest names it."""
        return ""

    @property
    def status_query(self) -> tuple[str, ...]:
        """The client, the configuration and the program with which supervisord is asked."""
        return ()

    @property
    def options_place(self) -> str:
        """Where the options of etcd are changed; empty if that is its unit."""
        return ""

    @property
    def start(self) -> Command:
        return Command.shell("systemctl start {}", self.unit).doing(Act.START)

    @property
    def stop(self) -> Command:
        return Command.shell("systemctl stop {}", self.unit).doing(Act.STOP)

    @property
    def resume(self) -> Command:
        """Undoes `stop`."""
        return self.start

    @property
    @copy_first
    def with_changes(self) -> Remedy:
        """Start it with options that were changed since its stop."""
        return Remedy(self.resume)

    @property
    @copy_first
    def after_repair(self) -> Remedy:
        """Start it with data that was replaced in place."""
        return Remedy(self.resume)

    @property
    @copy_first
    def restart(self) -> Remedy:
        return Remedy(Command.shell("systemctl restart {}", self.unit).doing(Act.RESTART))

    @property
    def upgrade(self) -> Remedy:
        return Remedy(
            "Take a backup:",
            Command("backup save before-upgrade.db"),
            instruct("Then replace etcd's binaries, and restart it:", Act.UPGRADE),
            self.rolling_restart,
        )

    @property
    def renewal(self) -> Remedy:
        """Empty if it is not known who has issued the certificates."""
        return Remedy()

    @property
    def rescue(self) -> Remedy:
        """Empty unless etcdpilot can renew the certificates of all members."""
        return Remedy()

    @property
    def joining(self) -> Remedy:
        return Remedy(Command("member add NAME HOST"))

    @copy_first
    def rejoining(self, nodes: tuple[str, ...]) -> Remedy:
        return Remedy(*map(self.after_removal, nodes), self.joining)

    @copy_first
    def leaving(self, member: Word) -> Remedy:
        return Remedy(Command("member remove {}", member), self.after_removal(member))

    def after_removal(self, member: Word) -> Remedy:
        return Remedy(
            instruct(
                f"Stop the etcd of {name_of(member)}, and disable its service. Rename its data directory before it "
                "joins again.",
                Act.STOP,
                Act.SET_ASIDE,
            )
        ).on(member)

    @copy_first
    def replacement(self, member: Word) -> Remedy:
        return Remedy(self.leaving(member), self.joining)

    @property
    @copy_first
    def rolling_restart(self) -> Remedy:
        return Remedy(self.restart, ONE_BY_ONE, Command("status"))

    @property
    @copy_first
    def restoring(self) -> Remedy:
        return Remedy(
            "Stop etcd on every host that is left:",
            self.stop.doing(Act.STOP_ALL),
            "On each, rename the data directory, and restore the same snapshot:",
            RESTORE,
            RESTORE_VALUES,
            AS_SNAPSHOT,
            "Give the new directory the owner of the old one. Then, on every host:",
            self.start,
        )

    @property
    @copy_first
    def recovery(self) -> Remedy:
        """If the quorum is lost for good."""
        return Remedy(BACKUP_FIRST, self.restoring)

    @copy_first
    def for_silent_only_member(self, member: str) -> Remedy:
        """Advise on a silent machine, if no other member could give its data to a replacement."""
        return Remedy(
            "Start the machine. If it has a new address:",
            Command("member update {} HOST", member),
            "If it is gone for good, write another host into the cluster file, and restore a backup:",
            Command("restore latest"),
        )

    def through_adoption(self, repair: Command) -> Remedy:
        """`with_hosts` fills in the hosts, where they are known."""
        return Remedy(
            "On a machine that reaches the hosts with SSH, in a directory without a cluster file, describe the "
            "cluster. That changes nothing. Then let etcdpilot do it:",
            Command("adopt HOST… > cluster.yaml"),
            replace(repair, selects=False),
        )

    def steps_for(self, command: Command) -> Remedy | None:
        """What takes the place of a command of etcdpilot. None if it works as it is."""
        if not self.owns_members or not command.selects:  # that is one of its own steps
            return None
        if command.verb == "member replace" and command.arguments:
            return self.replacement(command.arguments[0])
        if command.verb == "member add":
            return self.joining
        return {"recover quorum": self.recovery, "upgrade": self.upgrade}.get(command.verb)

    def as_typed(self, command: Command) -> Command:
        """Return a command that works here, without the arguments that it does not take."""
        return command

    def way_to(self, command: Command) -> Remedy:
        """Return the command or the steps in its place, whatever the release of etcd is."""
        return self.steps_for(command) or Remedy(self.as_typed(command))


class EtcdManifest(Struct, frozen=True):
    """Describes a file from which the kubelet starts an etcd."""

    path: str
    name: str  # of its static pod
    image: str
    options: tuple[tuple[str, str], ...]  # with the paths of the host

    @property
    def settings(self) -> tuple[tuple[str, str], ...]:
        return (("image", self.image), *self.options)

    def value(self, name: str) -> str:
        return dict(self.settings).get(name, "")

    @property
    def peer_port(self) -> str:
        return self.value("listen-peer-urls").rpartition(":")[2] or "2380"

    def competes_with(self, other: EtcdManifest) -> bool:
        return self.name == other.name or self.peer_port == other.peer_port


@dataclass(frozen=True, slots=True)
class Kubeadm(Manager):
    """A static pod. `is_stacked`: on a control plane node, and not on a host that has only etcd.
    `parked`: where its manifest is if it was moved away, or LOST if that is not known."""

    LOST: ClassVar[str] = "?"

    unit: str = "kubelet"
    is_stacked: bool = True
    parked: str = ""
    manifests: tuple[EtcdManifest, ...] = ()  # all that start it, unless that is only etcd.yaml
    parked_programs: tuple[str, ...] = ()  # of the control plane, with manifests in /etc/kubernetes
    stopped_by = OF_KUBELET

    @property
    def name(self) -> str:
        return "kubeadm"

    @property
    def elsewhere(self) -> Manager:
        return Kubeadm(is_stacked=self.is_stacked)

    @property
    def options_place(self) -> str:
        return (
            f"The options are in {MANIFESTS}/etcd.yaml, and the kubelet restarts etcd when that file changes. To keep "
            "them in upgrades, also write them as `etcd.local.extraArgs` into the ConfigMap kubeadm-config."
        )

    @property
    def owns_members(self) -> bool:
        return self.is_stacked

    @property
    def start(self) -> Command:
        """A kubelet whose API server hangs takes a minute to see the file. Restarted, it takes two
        minutes."""
        if self.parked:
            place = Placeholder("MOVED-MANIFEST") if self.parked == self.LOST else self.parked
            return Command.shell("mv {} {}/etcd.yaml", place, MANIFESTS).doing(Act.START)
        return Command.shell("systemctl start {}", self.unit).doing(Act.START)

    @property
    def stop(self) -> Command:
        if paths := [each.path for each in self.manifests]:
            return Command.shell("mv --backup=numbered {} /etc/kubernetes/", paths).doing(Act.STOP)
        return Command.shell("mv {} /etc/kubernetes/", MANIFEST).doing(Act.STOP)

    @property
    def resume(self) -> Command:
        if paths := [each.path.replace(MANIFESTS, "/etc/kubernetes") for each in self.manifests]:
            return Command.shell("mv {} {}/", paths, MANIFESTS).doing(Act.START)
        return Kubeadm(self.unit, parked=self.parked or "/etc/kubernetes/etcd.yaml").start

    @property
    def restart(self) -> Remedy:
        if self.parked:
            return Remedy(self.start)
        return Remedy(
            self.stop.doing(Act.RESTART),
            "Wait until the kubelet has stopped etcd, which takes up to a minute. Then:",
            self.resume,
        )

    @property
    def upgrade(self) -> Remedy:
        return Remedy(
            "kubeadm upgrades etcd together with Kubernetes. On a control plane node:",
            Command.shell("kubeadm upgrade plan").doing(Act.UPGRADE),
        )

    @property
    def renewal(self) -> Remedy:
        names = ("etcd-server", "etcd-peer", "etcd-healthcheck-client", "apiserver-etcd-client")
        return Remedy(
            "Run this as root on each node. No restart is needed:",
            *(Command.shell("kubeadm certs renew {}", each) for each in names),
        )

    @property
    def joining(self) -> Remedy:
        return Remedy(
            "On a control plane node that works, print the certificate key and the command to join:",
            Command.shell("kubeadm init phase upload-certs --upload-certs"),
            Command.shell("kubeadm token create --print-join-command"),
            "Run that command on the new node, with two more options:",
            Command.shell("kubeadm join … --control-plane --certificate-key KEY"),
        )

    def deletion(self, *nodes: Word) -> Command:
        """root has no kubeconfig of its own as a rule."""
        return Command.shell(
            "kubectl --kubeconfig /etc/kubernetes/admin.conf delete node {}", nodes
        )

    def after_removal(self, member: Word) -> Remedy:
        is_id = re.fullmatch("[0-9a-f]{13,16}", name_of(member))  # it never had a node
        deletion = Remedy("On a control plane node that works:", self.deletion(member))
        return Remedy(
            deletion if self.is_stacked and not is_id else "",
            f"Only if {name_of(member)} itself joins again: on that machine, and on no other, copy etcd's data "
            "directory, then run "
            + Command.shell("kubeadm reset").doing(Act.STOP, Act.SET_ASIDE)
            + ". It deletes the data of the node.",
        ).on(member)

    @property
    def restoring(self) -> Remedy:
        return Remedy(
            "On a machine that reaches the nodes with SSH, name all of them:", RESTORE_ON_HOSTS
        )

    @property
    def recovery(self) -> Remedy:
        return self.through_adoption(Command("recover quorum"))

    @property
    def rolling_restart(self) -> Remedy:
        return self.through_adoption(Command("restart"))

    @property
    def rescue(self) -> Remedy:
        return self.through_adoption(Command("pki rescue"))

    def through_adoption(self, repair: Command) -> Remedy:
        return Remedy(
            "On a machine that reaches the nodes with SSH, describe the cluster, and let etcdpilot do it:",
            Command("adopt HOST… > cluster.yaml", selects=False),
            replace(repair, selects=False),
        )

    def rejoining(self, nodes: tuple[str, ...]) -> Remedy:
        """For nodes that a restore has left out."""
        return Remedy(
            "On a control plane node that works, delete the nodes that are no longer members:",
            self.deletion(*nodes),
            "Before one of them joins again, run "
            + Command.shell("kubeadm reset").doing(Act.STOP, Act.SET_ASIDE)
            + " on it.",
            self.joining,
        ).on(*nodes)


@dataclass(frozen=True, slots=True)
class AdoptedKubeadm(Kubeadm):
    """With a cluster file, so the repairs of etcdpilot work as they are."""

    @property
    def elsewhere(self) -> Manager:
        return self

    @property
    def renewal(self) -> Remedy:
        return Remedy("Let kubeadm renew them:", Command("pki rescue"))

    @property
    def restoring(self) -> Remedy:
        return Remedy(Command("restore FILE"))

    def through_adoption(self, repair: Command) -> Remedy:
        return Remedy(repair)

    def steps_for(self, command: Command) -> Remedy | None:
        is_left_to_it = command.verb in ("member add", "member replace", "upgrade")
        return Kubeadm.steps_for(self, command) if is_left_to_it else None


def setting_aside(folder: str, now: datetime | None = None) -> Command:
    """Rename data, so that it lies beside its old place, where kept copies are searched.

    No earlier copy is lost: `mv -T` refuses a directory that has files. Without a time, the name
    may well be taken, and the earlier copy gets a number.
    """
    folder = folder.rstrip("/")
    options, suffix = ((), f"{now:%Y%m%dT%H%M%SZ}") if now else (("--backup=numbered",), "old")
    return Command.shell("mv -T {} {} {}.{}", options, folder, folder, suffix).doing(Act.SET_ASIDE)


def name_of(member: Word) -> str:
    return member if isinstance(member, str) else member.text


PLAIN = Manager()
