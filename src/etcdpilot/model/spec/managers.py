"""What manages an etcd that etcdpilot has not built: a plain systemd unit, kubeadm, k3s, RKE2 or
k0s.

Rules and planners advise the commands of etcdpilot. `Manager.corrected` puts the steps of the
manager in their place, so that none of them asks which manager it is.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import wraps
from typing import ClassVar, Concatenate, ParamSpec, TypeVar

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Advice, Command, Placeholder, Remedy, Word

MANIFESTS = "/etc/kubernetes/manifests"
BACKUP_FIRST = Remedy(
    "Save a backup, if a member still answers:", Command("backup save before-recovery.db")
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
AnyManager = TypeVar("AnyManager", bound="Manager")
Arguments = ParamSpec("Arguments")


def copy_first(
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

    def with_caveat(self, steps: Advice) -> Remedy:
        """Say once that the steps were never run, and put a copy of the data before them."""
        if not self.page:
            return Remedy(steps)
        notice = f"These steps were never run with the real program. Compare them with {self.page}"
        caveat = Remedy(notice, self.copying).lines()
        return Remedy(*caveat, *(line for line in Remedy(steps).lines() if line not in caveat))

    @property
    def owns_members(self) -> bool:
        """Whether members must join through it. A learner that was added by hand blocks that."""
        return False

    @property
    def can_be_adopted(self) -> bool:
        return self.name == PLAIN.name

    @property
    def serves_only_its_node(self) -> bool:
        """Whether its members accept clients only on the loopback address, by design."""
        return False

    @property
    def by_design(self) -> frozenset[str]:
        """The codes of findings that describe how it sets up every cluster."""
        return frozenset()

    @property
    def client_certificate(self) -> str:
        """That of its kube-apiserver, from the folder of etcd's CA, if no manifest names it."""
        return ""

    @property
    def options_place(self) -> str:
        """Where the options of etcd are changed; empty if that is its unit."""
        return ""

    @property
    def start(self) -> Command:
        return Command.shell("systemctl start {}", self.unit)

    @property
    def stop(self) -> Command:
        return Command.shell("systemctl stop {}", self.unit)

    @property
    def resume(self) -> Command:
        """Undoes `stop`."""
        return self.start

    @property
    @copy_first
    def restart(self) -> Remedy:
        return Remedy(Command.shell("systemctl restart {}", self.unit))

    @property
    def upgrade(self) -> Remedy:
        return Remedy(
            "Take a backup:",
            Command("backup save before-upgrade.db"),
            "Then replace etcd's binaries, and restart it:",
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
            f"The etcd of {name_of(member)} ends by itself. Disable its service. Rename its data directory before it "
            "joins again."
        )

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
            self.stop,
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

    def corrected(self, advice: Advice) -> Advice:
        """Rules also make steps of their own around `stop`, which need the caveat too."""
        if not self.owns_members:
            return advice
        steps = Remedy(advice).expanding(self.steps_for)
        return (
            self.with_caveat(steps)
            if self.stop in Remedy(advice).commands and self.page not in advice
            else steps
        )


@dataclass(frozen=True, slots=True)
class Kubeadm(Manager):
    """A static pod. `is_stacked`: on a control plane node, and not on a host that has only etcd.
    `parked`: where its manifest is if it was moved away, or LOST if that is not known."""

    LOST: ClassVar[str] = "?"

    unit: str = "kubelet"
    is_stacked: bool = True
    parked: str = ""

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
            return Command.shell("mv {} {}/etcd.yaml", place, MANIFESTS)
        return Command.shell("systemctl start {}", self.unit)

    @property
    def stop(self) -> Command:
        return Command.shell("mv {}/etcd.yaml /etc/kubernetes/", MANIFESTS)

    @property
    def resume(self) -> Command:
        return Kubeadm(self.unit, parked=self.parked or "/etc/kubernetes/etcd.yaml").start

    @property
    def restart(self) -> Remedy:
        if self.parked:
            return Remedy(self.start)
        return Remedy(
            self.stop,
            "Wait until the kubelet has ended etcd, which takes up to a minute. Then:",
            self.resume,
        )

    @property
    def upgrade(self) -> Remedy:
        return Remedy(
            "kubeadm upgrades etcd together with Kubernetes. On a control plane node:",
            Command.shell("kubeadm upgrade plan"),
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
        deletion = Remedy("On a control plane node that works:", self.deletion(member))
        return Remedy(
            deletion if self.is_stacked else "",
            f"Only if {name_of(member)} itself joins again: on that machine, and on no other, copy etcd's data "
            "directory, then run "
            + Command.shell("kubeadm reset")
            + ". It deletes the data of the node.",
        )

    @property
    def restoring(self) -> Remedy:
        return self.through_adoption(Command("restore FILE"))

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
            "On a control plane node that works, delete the nodes that are no members any more:",
            self.deletion(*nodes),
            "Before one of them joins again, run " + Command.shell("kubeadm reset") + " on it.",
            self.joining,
        )


@dataclass(frozen=True, slots=True)
class AdoptedKubeadm(Kubeadm):
    """With a cluster file, so the repairs of etcdpilot work as they are."""

    @property
    def elsewhere(self) -> Manager:
        return self

    @property
    def renewal(self) -> Remedy:
        return Remedy("Let kubeadm renew them:", Command("pki rescue"))

    def through_adoption(self, repair: Command) -> Remedy:
        return Remedy(repair)

    def steps_for(self, command: Command) -> Remedy | None:
        is_left_to_it = command.verb in ("member add", "member replace", "upgrade")
        return Kubeadm.steps_for(self, command) if is_left_to_it else None


@dataclass(frozen=True, slots=True)
class K3s(Manager):
    """etcd runs inside the process of k3s."""

    unit: str = "k3s"
    data: str = ""  # its --data-dir, unless that is the usual one
    config: str = ""  # its --config, unless that is the usual one
    host: str = ""  # whose unit has the following flags
    flags: tuple[str, ...] = ()  # those that a reset needs, with their values
    other_flags: tuple[str, ...] = ()  # only their names, because a value may be a secret
    port: str = ""  # on which servers join, unless that is the usual one

    @property
    def page(self) -> str:
        return "https://docs.k3s.io/datastore/backup-restore"

    @property
    def copying(self) -> Remedy:
        return copying_on_hosts(f"{self.directory}/server")

    @property
    def config_file(self) -> str:
        return self.config or f"/etc/rancher/{self.program}/config.yaml"

    @property
    def name(self) -> str:
        return "k3s"

    @property
    def program(self) -> str:
        return self.name.lower()

    @property
    def join_port(self) -> int:
        return 6443

    @property
    def by_design(self) -> frozenset[str]:
        return frozenset({"CONS-003"})  # HTTP has a port of its own

    @property
    def options_place(self) -> str:
        return (
            f"{self.name} writes etcd's configuration at every start. Change `etcd-arg` in "
            f"{self.config_file}, and restart {self.name}."
        )

    @property
    def has_pod(self) -> bool:
        return False

    @property
    def owns_members(self) -> bool:
        return True

    @property
    @copy_first
    def upgrade(self) -> Remedy:
        return Remedy(f"etcd is part of {self.name}. Upgrade that, one server after the other.")

    @property
    @copy_first
    def renewal(self) -> Remedy:
        return Remedy(
            f"{self.name} renews certificates when it starts, if they have expired or will soon. On one server "
            "after the other:",
            self.restart,
        )

    @property
    @copy_first
    def joining(self) -> Remedy:
        return Remedy(
            f"Configure the new server before you install {self.name}: without `server`, it starts a cluster of "
            "its own. Give it the options of the others, with its own name and addresses.",
            self.pointing_at("a server that works"),
            f"Then install the same release of {self.name} as a server, and start it:",
            self.start,
        )

    def pointing_at(self, server: str) -> str:
        """Flags count before the files, and the files before the variables."""
        return (
            f"In its {self.config_file}, write `server: https://SERVER:{self.port or self.join_port}` and `token`. "
            f"SERVER is {server}, which has the token in {self.directory}/server/token. Remove `cluster-init` and "
            f"any other `server`, also from its unit and from {self.config_file}.d."
        )

    def _joining_anew(self, server: str) -> Remedy:
        return Remedy(
            self.pointing_at(server),
            "Without that, it can start a second, empty cluster. Then rename its data, and start it:",
            Command.shell("mv -T --backup=numbered {} {}.old", self.database, self.database),
            Command.shell("systemctl daemon-reload"),
            self.start,
        )

    def leaving(self, member: Word) -> Remedy:
        """It removes the member together with its node."""
        return self.after_removal(member)

    @copy_first
    def after_removal(self, member: Word) -> Remedy:
        """A member has the name of its node, and eight hex digits. A removed server that
        restarts sets its data aside by itself, so it must not run."""
        node = re.sub(r"-[0-9a-f]{8}$", "", member) if isinstance(member, str) else member
        return Remedy(
            f"On {name_of(node)}, if it still runs:",
            self.stop,
            f"On a server that works, delete the node. {self.name} then removes its member, if that is left:",
            self.kubectl.plus("delete node {}", node),
            f"If {name_of(node)} stays away, disable its service. Only if it joins again, on that machine:",
            self._joining_anew("a server that works"),
        )

    @property
    def kubectl(self) -> Command:
        return Command.shell("k3s kubectl")

    @property
    def client_certificate(self) -> str:
        return "client.crt"

    @property
    def directory(self) -> str:
        return self.data or f"/var/lib/rancher/{self.program}"

    @property
    def database(self) -> str:
        return f"{self.directory}/server/db"

    def _reset(self, *options: Word) -> Remedy:
        """The reset records the peer URL by its own flags, and the next start demands the same."""
        reset = Command.shell("{} server --cluster-reset {}", self.program, options)
        origin = f"The flags are those of the unit on {self.host or 'the first host'}. Elsewhere, take that server's."
        others = f"Add these with their values in the unit: {', '.join(self.other_flags)}."
        return Remedy(
            f"Stop {self.name} on every server:",
            self.stop,
            f"On the one with the newest data, remove `server` from {self.config_file} and {self.config_file}.d: "
            f"the reset refuses it. Export the variables of its unit, except {self.program.upper()}_URL.",
            origin if self.flags else "Add the flags of its unit, except --server.",
            others if self.flags and self.other_flags else "",
            "Make it the only member, and start it:",
            reset.option("--data-dir", self.data).plus("{}", self.flags),
            self.start,
            "Then on each other server, also the one that began the cluster, one at a time:",
            self._joining_anew("the one that was reset"),
        )

    @property
    @copy_first
    def restoring(self) -> Remedy:
        """With `etcd-s3` in its configuration, it would look for the file in the bucket."""
        return Remedy(
            AS_SNAPSHOT,
            f"SNAPSHOT must be an absolute path. A new host needs the old `token` in {self.config_file}.",
            self._reset("--etcd-s3=false", "--cluster-reset-restore-path", Placeholder("SNAPSHOT")),
        )

    @property
    @copy_first
    def recovery(self) -> Remedy:
        return self._reset()


@dataclass(frozen=True, slots=True)
class Rke2(K3s):
    """The same files as k3s, but etcd is a static pod. It runs on when the service stops."""

    unit: str = "rke2-server"

    @property
    def name(self) -> str:
        return "RKE2"

    @property
    def page(self) -> str:
        return "https://docs.rke2.io/datastore/backup_restore"

    @property
    def join_port(self) -> int:
        return 9345

    @property
    def has_pod(self) -> bool:
        return True

    @property
    def stop(self) -> Command:
        """The script reads no configuration, and finds containers below this variable."""
        variable = ("env", f"RKE2_DATA_DIR={self.data}") if self.data else ()
        return Command.shell(
            "{} rke2-killall.sh", variable, remark="# also stops all pods of the node"
        )

    @property
    def kubectl(self) -> Command:
        return Command.shell(
            "{}/bin/kubectl --kubeconfig /etc/rancher/rke2/rke2.yaml", self.directory
        )

    @property
    @copy_first
    def restart(self) -> Remedy:
        return Remedy(self.stop, self.start)

    @property
    @copy_first
    def renewal(self) -> Remedy:
        return Remedy(
            "RKE2 renews certificates when it starts, if they have expired or will soon. On one server after "
            "the other:",
            Command.shell("systemctl restart {}", self.unit),
        )


@dataclass(frozen=True, slots=True)
class K0s(Manager):
    """etcd is a child of the controller."""

    unit: str = "k0scontroller"
    data: str = ""  # its --data-dir, unless that is the usual one

    @property
    def page(self) -> str:
        return "https://docs.k0sproject.io/stable/remove_controller/ and https://docs.k0sproject.io/stable/backup/"

    @property
    def copying(self) -> Remedy:
        directory = self.data or "/var/lib/k0s"
        return copying_on_hosts(f"{directory}/etcd", f"{directory}/pki")

    def command(self, template: str) -> Command:
        return Command.shell("k0s").plus(template).option("--data-dir", self.data)

    @property
    def name(self) -> str:
        return "k0s"

    @property
    def owns_members(self) -> bool:
        return True

    @property
    def serves_only_its_node(self) -> bool:
        return True

    @property
    def by_design(self) -> frozenset[str]:
        return frozenset({"CLU-024"})  # it advertises the loopback address

    @property
    def client_certificate(self) -> str:
        return "../apiserver-etcd-client.crt"

    @property
    def options_place(self) -> str:
        return "Change `spec.storage.etcd.extraArgs` in k0s.yaml, and restart k0s."

    @property
    @copy_first
    def upgrade(self) -> Remedy:
        return Remedy("etcd is part of k0s. Upgrade that, one controller after the other.")

    @property
    @copy_first
    def renewal(self) -> Remedy:
        return Remedy(
            "k0s issues its certificates again when it starts. On one controller after the other:",
            self.restart,
        )

    @property
    @copy_first
    def joining(self) -> Remedy:
        return Remedy(
            "On a controller that works:",
            self.command("token create --role=controller").plus("> token"),
            "Copy that file and k0s.yaml to the new controller. In k0s.yaml, change `spec.api.address` and "
            "`spec.storage.etcd.peerAddress` to its own address. There, with absolute paths:",
            self.command("install controller --token-file TOKEN-FILE --config CONFIG-FILE"),
            Command.shell("k0s start"),
        )

    @copy_first
    def after_removal(self, member: Word) -> Remedy:
        return Remedy(
            f"Only if {name_of(member)} itself joins again: on that machine, and on no other, stop k0s, copy its "
            "data directory, then run "
            + self.command("reset")
            + ". It deletes the data of the node.",
        )


def copying_on_hosts(*folders: str) -> Remedy:
    return Remedy(
        BACKUP_FIRST,
        "On each host, copy the data and the keys into a new directory that only root can read:",
        Command.shell("cp -a {} COPY-DIR", folders),
    )


def name_of(member: Word) -> str:
    return member if isinstance(member, str) else member.text


PLAIN = Manager()
# Paths in the command line of a member that only one manager writes.
SIGNS: tuple[tuple[str, str, Manager], ...] = (
    ("config-file", "/var/lib/rancher/rke2/", Rke2()),
    ("cert-file", "/var/lib/k0s/", K0s()),
)


def manager_shown_by(options: Mapping[str, str]) -> Manager | None:
    """From the command line of a member, without its host. Tutorials copy the paths of kubeadm, but
    not its port for metrics."""
    for option, start, manager in SIGNS:
        if options.get(option, "").startswith(start):
            return manager
    is_kubeadm = options.get("cert-file") == "/etc/kubernetes/pki/etcd/server.crt"
    return Kubeadm() if is_kubeadm and "listen-metrics-urls" in options else None
