"""The user's directory with its cluster file, and the cluster with which a sequence begins."""

import os
import pickle
import shutil
import tempfile
from contextlib import ExitStack, chdir, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from unittest import mock

import yaml

from etcdpilot.state.directory import StateFolder
from etcdpilot.state.store import ELSEWHERE
from lab.generators.simulate import company, folder, in_pods
from lab.generators.simulate.replacements import simulated
from lab.generators.simulate.terminal import CLUSTER, Command
from lab.generators.simulate.variants import (
    ALL_HOSTS,
    BEFORE_3_5,
    HOSTS,
    PATRONI_HOST,
    RELEASES,
    Variant,
)
from lab.generators.simulate.world import patroni
from lab.generators.simulate.world.kubernetes.control import Kubernetes
from lab.generators.simulate.world.machine import File
from lab.generators.simulate.world.world import World

NAMES = tuple(f"etcd-{number}" for number in range(len(HOSTS)))
SAVED = ".saved"  # ends the path of a data directory that the user has copied
AUTH = {
    "roles": [{"name": "orders", "permissions": [{"access": "readwrite", "prefix": "/orders/"}]}],
    "users": [{"name": "web", "roles": ["orders"], "login": "password"}],
}


@dataclass
class Workplace:
    """The path of a site, and each kind of cluster that was built there. Their files contain that
    path. Sites that use one workplace after the other need not build the clusters again."""

    root: Path
    built: dict = field(default_factory=dict)


class Site:
    """One for all sequences of a process."""

    def __init__(self, workplace, stage):
        self.root, self.built, self.stage = workplace.root, workplace.built, stage
        self.home = self.root / "home"
        self.file = self.home / "site/cluster.yaml"
        self.home.mkdir(mode=0o700)
        for release in (*BEFORE_3_5, *RELEASES):
            self.binaries(release).mkdir(parents=True, mode=0o700)
            for name in ("etcd", "etcdctl", "etcdutl"):
                (self.binaries(release) / name).write_text(release)
                (self.binaries(release) / name).chmod(0o700)

    def binaries(self, release):
        return self.root / "etcd" / release

    @property
    def world(self):
        return self.stage.world

    @property
    def state(self):
        elsewhere = self.variant.selection == "--state"
        return self.home / "state" if elsewhere else self.file.parent / ".etcdpilot" / CLUSTER

    @property
    def selection(self):
        """The options with which the user selects the cluster."""
        match self.variant.selection:
            case "-f":
                return ("-f", "site/cluster.yaml")
            case "--state":
                return ("-f", "site/cluster.yaml", "--state", "state")
            case "--host":
                return ("--host", ",".join(self.known_hosts.values()))
            case "one --host":
                hosts = self.known_hosts.values()
                on = (each for each in hosts if self.world.machines[each].is_reachable)
                return ("--host", next(on, HOSTS[0]))
            case "--endpoints":
                access = self.read()["access"]
                files = [
                    (f"--{name}", f"site/{access[name]}")
                    for name in ("cacert", "cert", "key")
                    if name in access
                ]
                return (
                    "--endpoints",
                    ",".join(access["endpoints"]),
                    *(word for pair in files for word in pair),
                )
        return ()

    @property
    def last_backup(self):
        """Name a member's data that the user has copied as a backup, or else the newest file.

        Without a cluster file, only such a kept copy can replace data that the members still have.
        """
        for name, host in self.known_hosts.items():
            machine = self.world.machines[host]
            if machine.is_reachable and machine.data.get(company.DATA + SAVED):
                return f"{name}:{company.DATA}{SAVED}"
        names = (each.name for each in self.home.glob("[0-9]*.db"))
        return max(names, key=lambda name: int(name.removesuffix(".db")), default=None)

    def begin(self, variant, seed):
        os.environ.pop("ETCDPILOT_DECRYPT_WITH", None)
        self.variant = variant
        selection = ALL_HOSTS if variant.is_over_ssh else "directory"
        kind = Variant(**vars(variant) | {"selection": selection})
        self.known_hosts = self.first_members  # without a cluster file, the user remembers them
        if kind not in self.built:
            self.variant = kind
            self.built[kind] = self.build()
            self.variant = variant
        world, files, self.authority = self.built[kind]
        os.chdir(self.root)
        folder.put_back(self.home, files)
        ELSEWHERE.clear()
        if variant.selection == "--state":
            (self.file.parent / ".etcdpilot" / CLUSTER).rename(self.state)
        os.chdir(self.file.parent if variant.selection == "directory" else self.home)
        self.stage.enter(pickle.loads(world), seed)

    def run(self, words, killed_at=0, between_steps=lambda: None):
        """Like a new process, it knows nothing of the state in a Secret."""
        ELSEWHERE.clear()
        result = Command(self.stage, self.home, killed_at, between_steps).run(tuple(words))
        for store in ELSEWHERE.values():
            store.forget()
        return result

    def lose_local_state(self):
        shutil.rmtree(self.state, ignore_errors=True)

    def export_key(self, key):
        """The keys of the backups and of a shared state are in the same variable."""
        keys = [*os.environ.get("ETCDPILOT_DECRYPT_WITH", "").split(os.pathsep), str(key)]
        os.environ["ETCDPILOT_DECRYPT_WITH"] = os.pathsep.join(dict.fromkeys(filter(None, keys)))

    def password_of(self, user):
        return (StateFolder(self.state).store.read(f"passwords/{user}") or b"").decode().strip()

    def read(self):
        document = yaml.load(self.file.read_text(), yaml.CSafeLoader)
        if document.get("tls", {}).get("mode") is False:
            document["tls"]["mode"] = "off"
        return document

    def write(self, document):
        self.file.write_text(yaml.dump(document, Dumper=yaml.CSafeDumper, sort_keys=False))

    @contextmanager
    def editing(self):
        document = self.read()
        yield document
        self.write(document)

    def issue_certificates(self):
        """Those that the user provides, for every name and host that a member can get."""
        pki = self.file.parent / "pki"
        pki.mkdir(mode=0o700, exist_ok=True)
        (pki / "ca.crt").write_bytes(self.authority[0])
        for name, hosts in (("root", ()), ("member", (*HOSTS, "127.0.0.1", "localhost"))):
            certificate, key = company.issue(self.authority, name, *hosts)
            (pki / f"{name}.crt").write_bytes(certificate)
            (pki / f"{name}.key").write_bytes(key)
            (pki / f"{name}.key").chmod(0o600)

    def new_signer(self, name, authority=None):
        """The section of the cluster file for an outside signer, by default with a new CA."""
        for ending, content in zip(
            ("crt", "key"), authority or company.new_authority(), strict=True
        ):
            (self.file.parent / f"{name}.{ending}").write_bytes(content)
        return {"cert": f"{name}.crt", "command": ["sign", name]}

    @property
    def signed_files(self):
        """The arguments of `pki import`."""
        return ("--ca", str(self.home / "company-ca.crt"), str(self.home / "signed.crt"))

    def sign_requests(self):
        """Without a waiting request, the file keeps the certificates that it has."""
        authority = self.authority or company.new_authority()
        (self.home / "company-ca.crt").write_bytes(authority[0])
        if requests := sorted(self.state.rglob("*.csr")):
            signed = (company.sign(authority, each.read_bytes()) for each in requests)
            (self.home / "signed.crt").write_bytes(b"".join(signed))

    # ---- the first cluster ----

    def build(self):
        variant = self.variant
        os.chdir(self.root)
        folder.put_back(self.home, {})
        self.file.parent.mkdir(mode=0o700)
        os.chdir(self.file.parent)
        self.stage.enter(World((*HOSTS, PATRONI_HOST)), 0)
        for machine in self.world.machines.values():
            machine.is_foreign = variant.is_over_ssh
        self.authority = company.new_authority() if variant.tls != "off" else None
        if variant.tls == "given":
            self.issue_certificates()
        if variant.has_outside_ca:
            self.install_lasting_certificates()
        {"built": self.describe, "adopted": self.adopt, "external": self.name_endpoints}[
            variant.origin
        ]()
        if variant.origin != "external":
            self.complete()
        return pickle.dumps(self.world), folder.copy_of(self.home), self.authority

    def install_lasting_certificates(self):
        """Where etcdpilot never renews them: for Patroni, and for members that it has not built."""
        pair = company.issue(self.authority, "root", *HOSTS, lifetime=20 * company.YEAR)
        for address, machine in self.world.machines.items():
            if address == PATRONI_HOST or self.variant.origin != "built":
                company.install(machine, self.authority, pair)

    def must(self, *words):
        result = self.run(words)
        assert result.code == 0, f"{self.variant}: etcdpilot {' '.join(words)}\n{result.text}"
        return result.text

    @property
    def first_members(self):
        return dict(zip(NAMES[: self.variant.members], HOSTS, strict=False))

    def describe(self):
        given = {
            "server-cert": "pki/member.crt",
            "server-key": "pki/member.key",
            "client-ca": "pki/ca.crt",
            "operator-cert": "pki/root.crt",
            "operator-key": "pki/root.key",
        }
        tls = {
            "own": {"mode": "mutual"},
            "off": {"mode": "off"},
            "given": {"given": given},
            "requested": {"certificates": "requested"},
        }
        if self.variant.yearly_certificates:
            tls["own"]["lifetime"] = {"leaf": "1y"}
        if self.variant.tls == "signer":
            tls["signer"] = {"signer": self.new_signer("vault"), "subject": {"CN": "member"}}
        members = [{"name": name, "host": host} for name, host in self.first_members.items()]
        document = {
            "name": CLUSTER,
            "etcd": {"version": self.variant.release},
            "tls": tls[self.variant.tls],
            "members": members,
        }
        if self.variant.in_pods:
            self.world.kubernetes = Kubernetes(self.world, in_pods.NODES)
            document |= {"hosts": in_pods.HOSTS_SECTION, "members": len(members)}
        self.write(document)

    def run_by_hand(self):
        scheme = "https" if self.authority else "http"
        cluster = ",".join(
            f"{name}={scheme}://{host}:2380" for name, host in self.first_members.items()
        )
        for name, host in self.first_members.items():
            options = {
                "name": name,
                "initial-cluster": cluster,
                "initial-cluster-token": "tutorial",
            }
            company.run_by_hand(self.world, host, self.variant.release, options)
        self.world.settle()

    def adopt(self):
        """With `tls given`, the key of the CA is not on the hosts."""
        if self.variant.tls == "own":
            for name, host in self.first_members.items():
                company.install(
                    self.world.machines[host],
                    self.authority,
                    company.issue(self.authority, name, host),
                )
            self.world.machines[HOSTS[0]].files[f"{company.TLS}/ca-key.pem"] = File(
                self.authority[1], 0o600
            )
        self.run_by_hand()
        adoption = self.run(("adopt", *self.first_members.values(), "--name", CLUSTER))
        assert adoption.code == 0, f"{self.variant}: {adoption.text}"
        self.file.write_text(adoption.out)

    def name_endpoints(self):
        self.run_by_hand()
        if self.variant.auth:
            company.enable_auth(self.world.leader)
        scheme = "https" if self.authority else "http"
        access = {"endpoints": [f"{scheme}://{host}:2379" for host in self.first_members.values()]}
        if self.authority:
            access |= {"cacert": "pki/ca.crt", "cert": "pki/root.crt", "key": "pki/root.key"}
        self.write({"name": CLUSTER, "hosts": {"kind": "external"}, "access": access})

    def complete(self):
        """Every managed cluster begins with one backup, which contains the state directory."""
        printed = self.must("state", "new-key", str(self.home / "recovery.key"))
        with self.editing() as document:
            document["etcd"]["source"] = {"directory": str(self.binaries(self.variant.release))}
            document["backup"] = {
                "store": f"file://{self.home}/backups",
                "recovery-key": printed.partition("recovery-key: ")[2].partition("}")[0],
            }
            document["upkeep"] = {
                "automatic": ["certificates", "defragment", "nospace", "learners", "replace"],
                "spare": [HOSTS[-1]],
            }
            if self.variant.in_pods:
                del document["etcd"]["source"], document["upkeep"]["spare"]
            if self.variant.auth:
                document["auth"] = AUTH
            if self.variant.consumers:
                document["consumers"] = [{"program": "patroni", "hosts": [PATRONI_HOST]}]
                settings = patroni.FIRST_SETTINGS + (
                    company.PATRONI_TLS if self.variant.has_outside_ca else ""
                )
                self.world.machines[PATRONI_HOST].files[patroni.SETTINGS] = File(settings.encode())
        if self.variant.tls == "requested":
            self.must("pki", "request")
            self.sign_requests()
            self.must("pki", "import", *self.signed_files)
        self.must("apply")
        self.must("backup", "save")


@contextmanager
def open_workplace():
    """In memory, where the machine has /dev/shm."""
    memory = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
    with tempfile.TemporaryDirectory(prefix="etcdpilot-", dir=memory) as root:
        yield Workplace(Path(root))


@contextmanager
def open_site(workplace=None):
    with ExitStack() as stack:
        workplace = workplace or stack.enter_context(open_workplace())
        root = workplace.root
        environment = {
            "HOME": str(root / "home"),
            "XDG_CACHE_HOME": str(root / "cache"),
            "ETCDPILOT_PASSPHRASE": "correct horse battery staple",
            "COLUMNS": "10000",
            "PATH": str(root / "bin"),
        }
        stack.callback(folder.put_back, root, {})
        stack.callback(ELSEWHERE.clear)
        stack.enter_context(mock.patch.dict(os.environ, environment, clear=True))
        stack.enter_context(mock.patch.object(tempfile, "tempdir", str(root)))
        stack.enter_context(chdir(root))
        yield Site(workplace, stack.enter_context(simulated()))
