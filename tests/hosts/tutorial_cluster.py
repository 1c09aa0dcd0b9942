"""A cluster that was built as in a tutorial, for tests that break it."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

from etcdpilot.model.spec.certificates import AuthoritySpec, KeyKind
from etcdpilot.pki.authority import make_authority
from lab.hosts import Lab
from lab.hosts.host import Host
from lab.hosts.installations.foreign_layouts import Layout, build, certify, state_of
from lab.hosts.installations.own_cluster import ETCD, Site, bring_programs
from lab.support.waits import until

KEYS = 20


class Tutorial(Site):
    """A cluster with some keys, of which etcdpilot knows nothing."""

    def __init__(self, lab: Lab, folder: Path, layout: Layout, members: int = 3) -> None:
        super().__init__(lab, folder)
        self.layout, self.hosts = layout, lab.hosts[:members]
        build(self.hosts, layout, ETCD, later=lab.hosts[members:])
        bring_programs(lab.hosts, ETCD)
        self.hosts[0].put(ETCD.directory / "etcdctl", "/usr/sbin/etcdctl", 0o755)
        for host in self.hosts:
            until(lambda host=host: self.etcdctl("get a", at=host), 90)
        puts = "".join(f"put /kept/{number} x\n" for number in range(KEYS))
        until(lambda: self.etcdctl(f"txn <<END\n\n{puts}\n\nEND"), 60)
        for host in self.hosts:  # a linearizable read waits until the member has the keys
            until(lambda host=host: self.etcdctl("get a", at=host), 60)

    def etcdctl(self, words: str, at: Host | None = None) -> bool:
        options = f"--endpoints {self.layout.scheme}://{(at or self.hosts[0]).address}:2379"
        if self.layout.certificates:
            certificate, key = (x.format(name=self.named(1)) for x in self.layout.certificates[0])
            options += f" --cacert {self.layout.authority[0]} --cert {certificate} --key {key}"
        return (
            self.hosts[0].run(f"/usr/sbin/etcdctl {options} {words}", check=False).returncode == 0
        )

    def wait_for_cluster_version(self) -> None:
        """Until a new cluster has left the version 3.0, any release accepts its data."""
        agreed = re.compile(r'(set initial|updated) cluster version".*"3\.[1-9]')
        for host in self.hosts:
            until(lambda host=host: agreed.search(host.journal("etcd")), 60)

    def named(self, number: int) -> str:
        return self.layout.members.format(number=number)

    def stop(self, *hosts: Host) -> None:
        """At once: a leader would wait for another one to take over."""
        for host in hosts or self.hosts:
            if not self.layout.in_docker:  # its container would outlive the unit
                host.run("systemctl stop --no-block etcd; systemctl kill -s KILL etcd", check=False)
            host.run(self.layout.stop)

    def start(self, *hosts: Host) -> None:
        for host in hosts or self.hosts:
            host.run(self.layout.start)

    def damage_database(self, host: Host) -> None:
        host.run(
            f"dd if=/dev/urandom of={self.layout.data}/member/snap/db bs=4096 count=2 conv=notrunc"
        )

    def expire(self, *, ca_too: bool = False) -> None:
        """Replace all certificates by some that have expired."""
        then = datetime.now(UTC) - timedelta(days=400)
        lifetime = timedelta(days=390 if ca_too else 3650)
        signer = make_authority(
            AuthoritySpec("ca", "ca", lifetime=lifetime, key=KeyKind.RSA_2048), then
        )
        addresses = tuple(each.address for each in self.lab.hosts)
        for number, host in enumerate(self.hosts, 1):
            name = self.named(number)
            certify(
                host, self.layout, lambda x, name=name: x.format(name=name), signer, addresses, then
            )

    def fingerprint(self, host: Host) -> str:
        """The data of a member that runs, or starts again and again, changes by itself."""
        if host.show("etcd", "ActiveState") in ("active", "activating", "deactivating"):
            return "\n".join(x for x in state_of(host).splitlines() if len(x) > 64)
        data = f"find {self.layout.data} -printf '%p %s %T@ %C@\n' 2>/dev/null | sort"
        return state_of(host) + host.output_of(data)

    def adopt(self, *more: str, hosts: Sequence[Host] = (), code: int = 0) -> list[list[str]]:
        """Return the commands that it suggests, with the next step in place of `repair`."""
        on = [each for each in self.hosts if each.on]
        before = [self.fingerprint(each) for each in on]
        addresses = [each.address for each in hosts or self.hosts]
        done = self.run("adopt", *addresses, "--etcd-dir", str(ETCD.directory), *more, code=code)
        assert [self.fingerprint(each) for each in on] == before
        assert not self.state.exists()
        self.said = done.stderr
        print(self.said)
        self.write(done.stdout)
        lines = re.findall(r"(?:^ +|: )etcdpilot (.*)$", self.said, re.MULTILINE)
        if "repair" not in lines:
            return [shlex.split(each) for each in lines]
        step = json.loads(self.run("doctor", "-o", "json", code=1).stdout)["next_step"]
        commands = (each["argv"][1:] for each in step["commands"])
        return [next(words for words in commands if words[0] != "state")]  # there is no copy

    def follow(self, command: Sequence[str], **more: object) -> None:
        is_restore = command[0] in ("restore", "recover") or "--new-ca" in command
        consent = ("--yes-i-mean", self.name) if is_restore else ("--yes",)
        done = self.run(*command, *consent, timeout=300, **more)
        print(done.stdout, done.stderr)

    def has_its_keys(self) -> bool:
        return len(self.ctl("get", "/kept/", "--prefix", "--keys-only").split()) == KEYS

    def is_repaired(self) -> bool:
        until(self.healthy, 60)
        return self.has_its_keys()

    def save_snapshot(self) -> None:
        assert self.etcdctl("snapshot save /root/backup.db")
        (self.folder / "FILE").write_bytes((self.hosts[0].root / "root/backup.db").read_bytes())

    def enable_authentication(self) -> None:
        for words in ("user add root:secret", "user grant-role root root", "auth enable"):
            assert self.etcdctl(words)
