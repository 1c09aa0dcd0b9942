"""The steps for k3s, RKE2 and k0s, which own everything about their embedded etcd."""

import posixpath
import re
from collections.abc import Mapping
from copy import replace
from dataclasses import dataclass, field

from etcdpilot.model.advice import Act, Command, Placeholder, Remedy, Word, instruct
from etcdpilot.model.spec.managers import (
    AS_SNAPSHOT,
    BACKUP_FIRST,
    OF_KUBELET,
    Kubeadm,
    Manager,
    copy_first,
    name_of,
    setting_aside,
)

SNAPSHOT = Placeholder("SNAPSHOT")
RELOAD = Command.shell("systemctl daemon-reload")
# A reset starts the container runtime, whose files the users of the pods must be able to read.
UNIT_UMASK = Command.shell("umask 022")
IN_TURN = (
    "If the cluster still has a quorum, wait until each is healthy before the next. Otherwise go on at once: "
    "none becomes ready before a quorum has new certificates."
)


@dataclass(frozen=True, slots=True)
class Embedded(Manager):
    """Stands for a distribution of Kubernetes that writes etcd's options, and adds its members."""

    owns_members = True

    @property
    def start_without_waiting(self) -> Command:
        """The units of k3s and RKE2 wait for a quorum, without a timeout."""
        return Command.shell("systemctl start --no-block {}", self.unit).doing(Act.START)

    @property
    def folders(self) -> tuple[str, ...]:
        """Name those with its data and its keys."""
        raise NotImplementedError

    @property
    def address_setting(self) -> str:
        """Name the setting from which it makes etcd's URLs and certificates."""
        raise NotImplementedError

    def restore_of(self, snapshot: Word, host: str, *, has_others: bool = True) -> Remedy:
        """Return the steps that make a cluster of this snapshot, once all hosts are stopped."""
        raise NotImplementedError

    @property
    def copying(self) -> Remedy:
        """The server may still run. tar exits with 1 if files change or vanish meanwhile, and with
        2 if it fails. `-h` follows a link to another disk."""
        archive = Command.shell("tar -chPf $(mktemp /var/lib/etcd-copy.XXXXXX.tar)").doing(Act.COPY)
        return Remedy(
            BACKUP_FIRST,
            "On each host, copy the data and the keys into an archive that only root can read. "
            "Warnings about changed or removed files are normal while it runs:",
            archive.plus("{} || test $? = 1", self.folders),
        )

    @property
    def _stopping(self) -> Remedy:
        return Remedy(
            f"On each host that is left, stop {self.name}:", self.stop.doing(Act.STOP_ALL)
        )

    @property
    @copy_first
    def restoring(self) -> Remedy:
        return Remedy(
            AS_SNAPSHOT, self._stopping, self.restore_of(SNAPSHOT, "the host that has SNAPSHOT")
        )

    @property
    @copy_first
    def recovery(self) -> Remedy:
        return Remedy(
            self._stopping,
            "From here, with all these hosts in --host, build the best snapshot from their data and their own "
            "snapshots. This prints the steps that restore it:",
            Command("repair --rebuild"),
        )


@dataclass(frozen=True, slots=True)
class K3s(Embedded):
    """etcd runs inside the process of k3s."""

    unit: str = "k3s"
    data: str = ""  # its --data-dir, unless that is the usual one
    config: str = ""  # its --config, unless that is the usual one
    flags: tuple[str, ...] = ()  # those of its unit that a reset needs, with their values
    other_flags: tuple[str, ...] = ()  # only their names, because a value may be a secret
    port: str = ""  # on which servers join, unless that is the usual one
    snapshots: str = ""  # its etcd-snapshot-dir, if it has one
    binaries: str = ""  # the folder of its programs, unless that is on the usual PATH
    settings: tuple[str, ...] = field(default=(), compare=False, repr=False)  # lines about etcd
    has_own_disk: bool = field(default=False, compare=False)  # by a mount point or a link
    etcd_arg_file: str = ""  # the last file that sets `etcd-arg`, and so overrides the others

    page = "https://docs.k3s.io/datastore/backup-restore"
    name = "k3s"
    join_port = 6443
    by_design = frozenset({"CONS-003"})  # HTTP has a port of its own
    has_pod = False
    client_certificate = "client.crt"

    @property
    def folders(self) -> tuple[str, ...]:
        return (f"{self.directory}/server",)

    @property
    def config_file(self) -> str:
        return self.config or f"/etc/rancher/{self.program}/config.yaml"

    @property
    def program(self) -> str:
        return self.name.lower()

    @property
    def options_place(self) -> str:
        return instruct(
            f"{self.name} writes etcd's configuration at every start. Change {self.etcd_arg_place}, "
            f"and restart {self.name}.",
            Act.RESTART,
        )

    @property
    def address_setting(self) -> str:
        if any(each.startswith("--node-ip=") for each in self.flags):
            return f"`--node-ip` of the unit {self.unit}"
        return f"`node-ip` in {self.config_file} or {self.config_file}.d"

    @property
    def etcd_arg_place(self) -> str:
        if "--etcd-arg" in self.other_flags:
            return f"`--etcd-arg` of the unit {self.unit}, then reload systemd"
        return f"`etcd-arg` of {self.etcd_arg_file or self.config_file}"

    def _binary(self, name: str) -> str:
        return posixpath.join(self.binaries, name)

    @property
    @copy_first
    def upgrade(self) -> Remedy:
        return Remedy(
            instruct(
                f"etcd is part of {self.name}. Upgrade that, one server after the other.",
                Act.UPGRADE,
            )
        )

    @property
    @copy_first
    def renewal(self) -> Remedy:
        return Remedy(
            f"{self.name} renews certificates when it starts, if they have expired or will soon. On one server "
            "after the other:",
            Command.shell("systemctl restart --no-block {}", self.unit).doing(Act.RESTART),
            IN_TURN,
        )

    @property
    @copy_first
    def joining(self) -> Remedy:
        return Remedy(
            f"On a new machine, configure the server before you install {self.name}: without `server`, it starts a cluster of "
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

    def _rejoin_steps(self, server: str) -> Remedy:
        """Rename inside etcd's directory, which may be a mount point or a link, like any above it.

        Without its name, the server cannot take the place of its old member with empty data.
        Without the old options, the pod of RKE2 cannot start before the server has joined.
        """
        member = f"{self.database}/etcd/member"
        rename = setting_aside(member)
        notes = [f"{self.database}/etcd/{each}" for each in ("name", "config", "tombstone")]
        return Remedy(
            self.pointing_at(server),
            "Without that, it can start a second, empty cluster. Then rename its data, and start it:",
            Command.shell("test ! -e {} || {}", member, rename.words).doing(Act.SET_ASIDE),
            Command.shell("rm --force {}", notes),
            RELOAD,
            self.start,
        )

    @copy_first
    def rejoining(self, nodes: tuple[str, ...]) -> Remedy:
        return Remedy(*(self._rejoin_with_node(node_of(each)).on(each) for each in nodes))

    def _rejoin_with_node(self, node: Word) -> Remedy:
        """Keep the Node object, with its labels: the server has no member left to remove."""
        return Remedy(
            self._stop_of(node),
            self._if_it_returns(node),
            "Only if it stays away, or logs `duplicate node name`, run "
            + self.kubectl.plus("delete node {}", node).doing(Act.REMOVE)
            + " on a server that works.",
        )

    @copy_first
    def leaving(self, member: Word) -> Remedy:
        """Remove the member before its server stops, because the quorum may need its vote for that.

        A removed server exits. If systemd restarted it, it would set its data aside, and either
        begin an empty cluster or become a voter again, which the next step would stop.
        """
        return Remedy(
            f"On {name_of(node_of(member))}, if it still runs, keep systemd from restarting {self.name}. Do not stop it yet:",
            Command.shell("mkdir -p {}", posixpath.dirname(self._no_restart_file)),
            Command.shell("printf {} > {}", r"[Service]\nRestart=no\n", self._no_restart_file),
            RELOAD,
            "From here, remove the member. If that is refused, delete that file, reload systemd, and go no further:",
            Command("member remove {}", member),
            self._stop_and_rejoin(member),
        )

    @copy_first
    def after_removal(self, member: Word) -> Remedy:
        """Look for a second cluster first: the member list may be that of either."""
        node = name_of(node_of(member))
        return Remedy(
            f"From here, check that {node} has not restarted by itself. Name all servers in --host, also {node}:",
            Command("doctor"),
            "If that reports CLU-002, there is a second cluster: follow that finding at once, instead of these steps. "
            "Otherwise:",
            Command("member list"),
            f"If that shows {node} with a peer URL, it has rejoined. Go no further: the quorum may need it.",
            self._stop_and_rejoin(member),
        )

    @property
    def _no_restart_file(self) -> str:
        return f"/run/systemd/system/{self.unit.removesuffix('.service')}.service.d/no-restart.conf"

    def _stop_and_rejoin(self, member: Word) -> Remedy:
        """Return the steps for a server that is no longer in the member list."""
        node = node_of(member)
        return Remedy(
            self._stop_of(node),
            f"On a server that works, delete the node. {self.name} then removes its member, if that is left:",
            self.kubectl.plus("delete node {}", node).doing(Act.REMOVE),
            self._if_it_returns(node),
        ).on(member)

    def _stop_of(self, node: Word) -> Remedy:
        return Remedy(
            f"On {name_of(node)}, unless the machine is off:",
            self.stop,
            Command.shell("rm -f {}", self._no_restart_file),
        )

    def _if_it_returns(self, node: Word) -> Remedy:
        return Remedy(
            f"If {name_of(node)} stays away, disable its service. Only if it joins again, on that machine:",
            self._rejoin_steps("a server that works"),
        )

    @property
    def kubectl(self) -> Command:
        return Command.shell("{} kubectl", self._binary("k3s"))

    @property
    def directory(self) -> str:
        return self.data or f"/var/lib/rancher/{self.program}"

    @property
    def database(self) -> str:
        return f"{self.directory}/server/db"

    def restore_of(self, snapshot: Word, host: str, *, has_others: bool = True) -> Remedy:
        """The reset records the peer URL by its own flags, and the next start demands the same.
        With `etcd-s3` in its configuration, it would look for the file in the bucket."""
        reset = Command.shell(
            "{} server --cluster-reset --etcd-s3=false", self._binary(self.program)
        ).doing(Act.FORCE_NEW)
        reset = reset.plus("--cluster-reset-restore-path {}", snapshot)
        elsewhere = (
            f"SNAPSHOT must be an absolute path. A new host needs the old `token` in {self.config_file}. "
            "The reset needs the flags of the unit on that host, except --server."
        )
        others = f"Add these with their values in the unit: {', '.join(self.other_flags)}."
        rejoin = Remedy(
            "Then on each other host, also the one that began the cluster, one at a time:",
            self._rejoin_steps("the one that was reset"),
        )
        before, after = self._around_disk() if self.has_own_disk else (None, None)
        return Remedy(
            f"On {host}, remove `server` from {self.config_file} and {self.config_file}.d: "
            f"the reset refuses it. Export the variables of its unit, except {self.program.upper()}_URL.",
            elsewhere if snapshot == SNAPSHOT else "",
            others if self.other_flags else "",
            before,
            "Make it the only member, and start it:",
            UNIT_UMASK,
            reset.option("--data-dir", self.data).plus("{}", self.flags),
            after,
            self.start,
            rejoin if has_others else None,
        )

    def _around_disk(self) -> tuple[Remedy, Remedy]:
        """Return the steps before and after a reset, which renames etcd's directory.

        That fails for a mount point, and after a link it puts the data on another disk. Each line
        does nothing on a host without that link or mount, because the hosts may differ. The link
        comes first, because `mountpoint` follows it.
        """
        data, disk = f"{self.database}/etcd", f"{self.database}/etcd-disk"
        old, restored = f"{disk}/member", (f"{data}/member", f"{data}/name")
        move_link = Command.shell("mv -T {} {}", data, disk).doing(Act.SET_ASIDE)
        prepare = Command.shell("mkdir -p {}", disk)
        before = Remedy(
            f"If {data} is a link or a mount point there, the reset cannot replace it. Move that aside:",
            only_if("test -L", data, move_link.plus("&& mkdir {}", data)),
            only_if("mountpoint -q", data, prepare.then(moving_mount(data, disk))),
        )
        rename = setting_aside(old)
        fill = Command.shell("mv {} {}", restored, disk).doing(Act.SET_ASIDE)
        return_link = Command.shell("mv -T {} {}", disk, data).doing(Act.SET_ASIDE)
        after = Remedy(
            only_if("test -e", old, rename),
            Command.shell("rm -f {}/tombstone {}/config", disk, disk),
            only_if("test -L", disk, fill.then(setting_aside(data)).then(return_link)),
            only_if("mountpoint -q", disk, fill.then(moving_mount(disk, data))),
        )
        return before, after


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
            "{} {}",
            variable,
            self._binary("rke2-killall.sh"),
            remark="# also stops all pods of the node",
        ).doing(Act.STOP)

    @property
    def kubectl(self) -> Command:
        return Command.shell(
            "{}/bin/kubectl --kubeconfig /etc/rancher/rke2/rke2.yaml", self.directory
        )

    @property
    @copy_first
    def restart(self) -> Remedy:
        return Remedy(self.stop.doing(Act.RESTART), self.start)


@dataclass(frozen=True, slots=True)
class Rancher(Embedded):
    """Rancher has provisioned this `server`, and rewrites its configuration. The maintainers
    forbid a standalone restore there."""

    server: K3s = K3s()

    name = "Rancher"
    page = (
        "https://ranchermanager.docs.rancher.com/how-to-guides/new-user-guides/"
        "backup-restore-and-disaster-recovery/restore-rancher-launched-kubernetes-clusters-from-backup"
    )
    by_design = K3s.by_design
    address_setting = "the address of this machine in Rancher"
    client_certificate = K3s.client_certificate
    options_place = (
        "Change `etcd-arg` in Rancher's configuration of this cluster, not on its hosts."
    )

    @property
    def folders(self) -> tuple[str, ...]:
        return (*self.server.folders, *filter(None, [self.server.snapshots]))

    @property
    def stop(self) -> Command:
        return self.server.stop

    @property
    def restart(self) -> Remedy:
        return self.with_caveat(Remedy(self.stop.doing(Act.RESTART), self.start))

    @property
    def upgrade(self) -> Remedy:
        return self.with_caveat(
            instruct("etcd is part of Kubernetes here. Upgrade that in Rancher.", Act.UPGRADE)
        )

    @property
    def renewal(self) -> Remedy:
        return self.with_caveat("Rotate the certificates of this cluster in Rancher.")

    @property
    def joining(self) -> Remedy:
        return self.with_caveat("In Rancher, add a machine with the role etcd to this cluster.")

    def leaving(self, member: Word) -> Remedy:
        return self.after_removal(member)

    def after_removal(self, member: Word) -> Remedy:
        return self.with_caveat(
            instruct(
                f"In Rancher, delete the machine of {name_of(member)}.",
                Act.REMOVE,
                Act.STOP,
                Act.SET_ASIDE,
            )
        ).on(member)

    @property
    def restoring(self) -> Remedy:
        return self.with_caveat(
            "Move these copies to another machine: they have the local snapshots, and Rancher may delete the "
            "hosts. Then restore a snapshot in Rancher, under Cluster Management. Later writes are lost. "
            "Do not use --cluster-reset on a cluster that Rancher manages."
        )

    recovery = restoring


@dataclass(frozen=True, slots=True)
class K0s(Embedded):
    """etcd is a child of the controller."""

    unit: str = "k0scontroller"
    data: str = ""  # its --data-dir, unless that is the usual one
    config: str = ""  # its --config
    binaries: str = ""  # the folder of its program, unless that is on the usual PATH

    page = "https://docs.k0sproject.io/stable/remove_controller/ and https://docs.k0sproject.io/stable/backup/"
    name = "k0s"
    serves_only_its_node = True
    by_design = frozenset({"CLU-024"})  # it advertises the loopback address
    after_failed_join = (
        "Do not restart the controller that joins: k0s skips the join once a database exists, and begins an "
        "empty cluster. Before it joins again, correct `spec.storage.etcd.peerAddress` in its k0s.yaml."
    )
    client_certificate = "../apiserver-etcd-client.crt"
    notice = (
        "Rejoining and quorum recovery were tried with k0s 1.36.3, without workers; other steps were never run. "
        f"Compare them with {page}"
    )

    @property
    def folders(self) -> tuple[str, ...]:
        directory = self.data or "/var/lib/k0s"
        return (f"{directory}/etcd", f"{directory}/pki")

    @property
    def options_place(self) -> str:
        file = self.config or "k0s.yaml"
        return instruct(
            f"Change `spec.storage.etcd.extraArgs` in {file}, and restart k0s.", Act.RESTART
        )

    @property
    def address_setting(self) -> str:
        return f"`spec.storage.etcd.peerAddress` in {self.config or 'k0s.yaml'}"

    def command(self, template: str) -> Command:
        program = Command.shell("{}", posixpath.join(self.binaries, "k0s"))
        return program.plus(template).option("--data-dir", self.data)

    @property
    @copy_first
    def upgrade(self) -> Remedy:
        return Remedy(
            instruct(
                "etcd is part of k0s. Upgrade that, one controller after the other.", Act.UPGRADE
            )
        )

    @property
    @copy_first
    def renewal(self) -> Remedy:
        return Remedy(
            "k0s issues its certificates again when it starts. On one controller after the other:",
            self.restart,
            IN_TURN,
        )

    @property
    @copy_first
    def joining(self) -> Remedy:
        return Remedy(
            "On a controller that works, wait until `k0s status` answers, and make a new token:",
            self.command("token create --role=controller").plus("> token"),
            "Copy that file and k0s.yaml to the controller that joins. In k0s.yaml, change `spec.api.address` and "
            "`spec.storage.etcd.peerAddress` to its own address. There, with absolute paths, and with any "
            "other flags of the controllers, such as --enable-worker:",
            self.command("install controller --token-file TOKEN-FILE --config CONFIG-FILE"),
            K0s().start,  # `k0s start` refuses a unit that has failed before
        )

    @copy_first
    def leaving(self, member: Word) -> Remedy:
        remove = Command("member remove {}", member)
        return Remedy(
            "From here, remove the member. If that is refused, go no further:",
            remove,
            self.after_removal(member),
        )

    @copy_first
    def after_removal(self, member: Word) -> Remedy:
        where = f"Only if {name_of(member)} itself joins again: on that machine, and on no other,"
        return self._resetting(where).on(member)

    def _resetting(self, where: str) -> Remedy:
        """k0s does not join while it has a database, and installs no unit over an old one."""
        what = f"{where} reset k0s. That deletes the data of the node:"
        return Remedy(what, self.stop, self.command("reset").doing(Act.SET_ASIDE))

    def restore_of(self, snapshot: Word, host: str, *, has_others: bool = True) -> Remedy:
        """k0s has no command that takes a snapshot of etcd."""
        repair = Command(
            "repair --data-dir {} --backup {}", self.folders[0], snapshot, selects=False
        )
        of_archive = "For an archive of `k0s backup` on a new host, use `k0s restore` instead."
        rejoin = Remedy(
            self._resetting("Then on each other host,"),
            "Let them join one at a time.",
            self.joining,
        )
        return Remedy(
            f"On {host}, with etcdpilot installed, put the snapshot in place of its data, and start it:",
            repair.plus("--rebuild --accept-data-loss"),
            self.start,
            of_archive if snapshot == SNAPSHOT else "",
            rejoin if has_others else None,
        )


def moving_mount(source: str, target: str) -> Command:
    """`mount --move` is refused below a shared mount, as systemd makes them all."""
    return Command.shell("mount --bind {} {} && umount {}", source, target, source)


def only_if(test: str, path: str, command: Command) -> Command:
    """Run a command only if the path passes this test. A line that is skipped does not fail."""
    line = Command.shell("if {} {} ; then {} ; fi", test.split(), path, command.words)
    return replace(line, actions=command.actions)


def node_of(member: Word) -> Word:
    """Return the node of a member of k3s or RKE2, whose name has eight more hex digits."""
    return re.sub(r"-[0-9a-f]{8}$", "", member) if isinstance(member, str) else member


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
