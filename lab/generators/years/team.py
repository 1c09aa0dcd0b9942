"""A team's cluster, built as docs/start/production.md says, and what is true of it."""

import os
import shlex
import textwrap
from contextlib import chdir, contextmanager
from datetime import UTC, datetime

import yaml

from lab.generators.simulate import company, folder
from lab.generators.simulate.site import AUTH
from lab.generators.simulate.variants import HOSTS, NEW_PATCHED, PATRONI_HOST, Variant
from lab.generators.simulate.world import patroni
from lab.generators.simulate.world.machine import File
from lab.generators.simulate.world.world import World
from lab.generators.years.certificates import Client
from lab.generators.years.judge import ADVICE, Objection, require_no_bug

FEW = {"daily": 2, "monthly": 2}
GIVEN = {
    "server-cert": "pki/member.crt",
    "server-key": "pki/member.key",
    "client-ca": "pki/ca.crt",
    "operator-cert": "pki/root.crt",
    "operator-key": "pki/root.key",
}


class Team:
    def __init__(self, station, setup, seed):
        self.station, self.site, self.setup = station, station.site, setup
        self.home = self.site.home
        self.transcript, self.clients, self.saved_by_hand = [], [], set()
        self.unused_hosts = list(HOSTS)
        self.world = World((*self.unused_hosts, PATRONI_HOST))
        self.stores = [self.home / "mnt/backups", self.home / "mnt/copies"][
            : 1 + setup.second_store
        ]
        os.chdir(self.site.root)
        folder.put_back(self.home, {})
        self.site.file, self.site.variant = self.home / "site/cluster.yaml", Variant()
        self.site.stage.enter(self.world, seed)
        station.set_up()

    def say(self, what, details=""):
        self.transcript.append(f"{datetime.fromtimestamp(self.world.now, UTC):%F %R} {what}")
        if details.strip():
            self.transcript.append(textwrap.indent(details.strip(), "    | "))

    def type(self, *words, **options):
        words = [str(each) for each in words]
        before = self.backups
        result = self.site.run(words, **options)
        self.saved_by_hand |= self.backups - before
        self.say(f"$ etcdpilot {shlex.join(words)} -> {result.code}", result.text)
        require_no_bug(result)
        if "--cron" in words:
            self.station.paste_cron_line(result.out)
        return result

    def must(self, *words):
        """Type a command of the manual."""
        result = self.type(*words)
        if result.code:
            raise Objection(ADVICE, f"`{words[0]}` of the manual fails", result.error.get("what"))
        return result

    # ---- the checklist ----

    def follow_checklist(self):
        self.site.file.parent.mkdir(mode=0o700)
        os.chdir(self.site.file.parent)
        document = self.new_cluster_file(self.setup.members)
        self.describe_access(document)
        self.describe_maintenance(document)
        self.site.write(document)
        self.must("apply")
        if self.setup.client:
            self.add_client("billing", self.setup.client)
        self.must("backup", "save")
        self.install_timer()

    def new_cluster_file(self, members):
        hosts = [self.unused_hosts.pop(0) for _ in range(members)]
        printed = self.must("init", *hosts, "--etcd-dir", self.site.binaries(NEW_PATCHED))
        return yaml.load(printed.out, yaml.CSafeLoader)

    def describe_access(self, document):
        setup = self.setup
        document["tls"]["lifetime"] = {"ca": f"{setup.ca_years}y", "leaf": f"{setup.leaf_days}d"}
        if setup.tls == "given":
            self.site.authority = company.new_authority()
            self.site.issue_certificates()
            document["tls"] = {"given": GIVEN}
        if setup.auth:
            document["auth"] = AUTH
        if setup.consumer:
            document["consumers"] = [{"program": "patroni", "hosts": [PATRONI_HOST]}]
            settings = File(patroni.FIRST_SETTINGS.encode())
            self.world.machines[PATRONI_HOST].files[patroni.SETTINGS] = settings

    def describe_maintenance(self, document):
        printed = self.must("state", "new-key", self.home / "recovery.key").text
        backup = document.setdefault("backup", {})
        backup["recovery-key"] = printed.partition("recovery-key: ")[2].partition("}")[0]
        backup |= dict(zip(("store", "copy"), map(str, self.stores), strict=False))
        if self.setup.keeps_few:
            backup["keep"] = FEW
        address = self.home / "heartbeat"
        address.touch(0o600)
        address.write_text("http://127.0.0.1/simulated\n")
        document["upkeep"] = {"notify": {"command": str(self.station.pager)}}
        document["upkeep"]["heartbeat-file"] = str(address)

    def add_client(self, name, habit):
        client = Client(name, self.home / name, habit)
        options = ["--in-place"] if habit == "in place" else []
        result = self.must("pki", "client", name, "--out", client.folder, *options)
        client.take_files()
        self.clients.append(client)
        return result

    def install_timer(self):
        self.must("upkeep", "install", *(["--cron"] if self.setup.cron else []))

    def run_backup_task(self):
        """Take the scheduled backup now. The retention applies to it."""
        self.site.run(("upkeep", "run", "--only", "backup"))

    def restore_site(self, *options):
        """If the store has two histories, choose production's."""
        words = ("restore", "latest", "--decrypt-with", self.home / "recovery.key", *options)
        own = f"/{self.world.leader.data.cluster_id:x}"
        result = self.type(*words)
        if result.code:
            offered = (x for each in result.error["commands"] for x in each["argv"] if own in x)
            lineage = next(offered, None)
            self.must(*words, *(("--lineage", lineage) if lineage else ()))

    def new_checkout(self, document):
        checkout = self.home / f"checkout-{self.world.number()}"
        checkout.mkdir(mode=0o700)
        (checkout / "cluster.yaml").write_text(yaml.dump(document, Dumper=yaml.CSafeDumper))
        if self.setup.tls == "given":
            (checkout / "pki").symlink_to(self.site.file.parent / "pki")
        return checkout

    def checkout_on_other_hosts(self):
        document = self.site.read()
        document.pop("consumers", None)
        names = [each["name"] for each in document["members"]]
        document["members"] = [{"name": each, "host": self.unused_hosts.pop(0)} for each in names]
        return self.new_checkout(document)

    @contextmanager
    def on_other_cluster(self, checkout):
        """Work there. The simulation would take a further cluster for a split of production."""
        promises, production = self.world.promises, self.world.leader
        with chdir(checkout):
            yield
        promises.broken.clear()
        if production not in self.world.leaders:
            raise Objection(ADVICE, "work on another cluster stops production")
        promises.return_to(production)

    # ---- the truth ----

    def can_renew(self, holder):
        """Tell whether this machine has the keys and the files for that."""
        moved = [each.name for each in self.clients if each.habit == "moved"]
        return self.setup.tls == "own" and holder not in moved

    @property
    def serving(self):
        """The processes that follow production's leader, by name."""
        leader = self.world.leader
        processes = (each for each in self.world.processes if leader and each.leader is leader)
        return {each.options["name"]: each for each in processes if each.id in leader.store.voters}

    @property
    def is_whole(self):
        return len(self.serving) == self.setup.members

    @property
    def backups(self):
        return {each.stem for store in self.stores for each in store.glob("prod/2*.json")}
