"""The steps for k3s, RKE2 and k0s, which own everything about their embedded etcd."""

from __future__ import annotations

import re
from collections.abc import Mapping

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Command, Placeholder, Remedy, Word
from etcdpilot.model.spec.managers import (
    AS_SNAPSHOT,
    OF_KUBELET,
    Kubeadm,
    Manager,
    copy_first,
    copying_on_hosts,
    name_of,
)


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
    snapshots: str = ""  # its etcd-snapshot-dir, if it has one

    page = "https://docs.k3s.io/datastore/backup-restore"
    name = "k3s"
    join_port = 6443
    by_design = frozenset({"CONS-003"})  # HTTP has a port of its own
    has_pod = False
    owns_members = True
    client_certificate = "client.crt"

    @property
    def copying(self) -> Remedy:
        return copying_on_hosts(f"{self.directory}/server")

    @property
    def config_file(self) -> str:
        return self.config or f"/etc/rancher/{self.program}/config.yaml"

    @property
    def program(self) -> str:
        return self.name.lower()

    @property
    def options_place(self) -> str:
        return (
            f"{self.name} writes etcd's configuration at every start. Change `etcd-arg` in "
            f"{self.config_file}, and restart {self.name}."
        )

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

    @property
    @copy_first
    def after_repair(self) -> Remedy:
        """With the file that a removed member gets, it would set the repaired data aside."""
        return Remedy(Command.shell("rm -f {}/etcd/tombstone", self.database), self.start)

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

    name = "RKE2"
    page = "https://docs.rke2.io/datastore/backup_restore"
    join_port = 9345
    has_pod = True
    stopped_by = OF_KUBELET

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

    page = "https://docs.k0sproject.io/stable/remove_controller/ and https://docs.k0sproject.io/stable/backup/"
    name = "k0s"
    owns_members = True
    serves_only_its_node = True
    by_design = frozenset({"CLU-024"})  # it advertises the loopback address
    client_certificate = "../apiserver-etcd-client.crt"
    options_place = "Change `spec.storage.etcd.extraArgs` in k0s.yaml, and restart k0s."

    @property
    def copying(self) -> Remedy:
        directory = self.data or "/var/lib/k0s"
        return copying_on_hosts(f"{directory}/etcd", f"{directory}/pki")

    def command(self, template: str) -> Command:
        return Command.shell("k0s").plus(template).option("--data-dir", self.data)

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
