"""The state of a running sequence: its sites, the model, and the transcript."""

import json
import random
import shlex
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path

import pyrage
import yaml

from tests.store_life.model import (
    CA_KEY,
    FIRST,
    SECOND,
    SIGNING_KEY,
    STORES,
    Cluster,
    Stores,
    Timeline,
)
from tests.store_life.rules import Judge, guarded

KILLED, INTERNAL_ERROR = -9, 70


@dataclass
class Site:
    """A host, and a directory with a cluster file and a state."""

    number: int
    folder: Path
    settings: dict = field(default_factory=dict)
    timeline: Timeline | None = None
    credentials: tuple[bytes, ...] = ()  # of its client: CA, certificate and key
    clone: tuple | None = None  # its settings and state at an earlier time

    @property
    def cluster(self):
        return self.timeline.cluster

    @property
    def state(self):
        return self.folder / ".etcdpilot/prod"

    @property
    def backup(self):
        return self.settings["backup"]

    @property
    def ca_key(self):
        file = self.state / CA_KEY
        return file.read_bytes() if file.exists() else b""

    @property
    def signer(self):
        file = self.state / SIGNING_KEY
        return json.loads(file.read_text())["public"] if file.exists() else ""

    @property
    def signers(self):
        return self.backup.get("signed-by", [])

    def write_file(self):
        (self.folder / "cluster.yaml").write_text(yaml.dump(self.settings, Dumper=yaml.CSafeDumper))

    def hand_out_certificates(self):
        self.cluster.ca_keys.append(self.ca_key)
        names = ("ca.crt", "client.crt", "client.key")
        self.credentials = tuple((self.state / name).read_bytes() for name in names)

    def trust(self, signers):
        if new := [each for each in signers if each not in self.signers]:
            self.backup["signed-by"] = self.signers + new
            self.write_file()

    def trusts(self, item):
        return item.is_signed or not self.signers


class Life(Judge):
    """`site` is the one at which the user works now."""

    def __init__(self, hosts, sequence):
        super().__init__()
        self.hosts, self.sequence = hosts, sequence
        self.stores = Stores(hosts.home)
        self.site, self.other_site = (Site(x, hosts.home / f"site-{x}") for x in range(2))
        self.chance = random.Random(sequence.seed)
        self.values = count()
        self.transcript = []
        self.key_file = hosts.home / "keys.txt"
        self.first_key = self.new_key()
        self.broken_rule = ""
        self.has_faults = False  # anything that a check of the stores may report
        self.exported = set()

    @property
    def story(self):
        lines = "\n".join(self.transcript).replace(f"{self.hosts.home}/", "")
        return f"seed {self.sequence.seed}\n{lines}"

    def note(self, event, detail=""):
        self.counts["event", event] += 1
        self.transcript.append(f"# {event} {detail}".rstrip())

    def new_key(self):
        """Return a public key. The user keeps all private ones in one file."""
        keys = self.stores.private_keys
        keys.append(pyrage.x25519.Identity.generate())
        self.key_file.touch(0o600)
        self.key_file.write_text("".join(f"{each}\n" for each in keys))
        return str(keys[-1].to_public())

    def describe_site(self):
        """The second site has a copy of the first cluster file, with another host."""
        site, home = self.site, self.hosts.home
        backup = {
            "store": str(home / FIRST),
            "copy": {"store": str(home / SECOND)},
            "recovery-key": self.first_key,
            "keep": self.chance.choice(({"last": 1}, {"last": 2}, {"daily": 2})),
            "stream": {"keep": "1d"},
        }
        if self.sequence.is_encrypted:
            backup["encrypt-to"] = [self.first_key]
        site.settings = {"name": "prod", **self.hosts.settings(site), "backup": backup}
        if self.sequence.has_token:
            site.settings["token"] = "fixed"
        site.folder.mkdir(mode=0o700)
        site.write_file()

    def build_cluster(self, predecessor=None):
        self.site.timeline = Timeline(Cluster(predecessor=predecessor), {0: {}})
        self.site.clone = None
        ended = self.must("apply --yes")
        self.site.hand_out_certificates()
        return ended

    def write(self, present=None):
        """Delete a key or give it a new value. `present`: the keys, if a command has set them."""
        timeline = self.site.timeline
        keys = dict(timeline.keys if present is None else present)
        key = f"/app/{self.chance.randrange(6)}"
        if key in keys and self.chance.random() < 0.3:
            del keys[key]
        else:
            keys[key] = f"value {next(self.values)}"
        revision = self.hosts.write(self.site, key, keys.get(key))
        timeline.writes[revision] = keys
        self.note("write", f"{key} = {keys.get(key)}, revision {revision}")
        return revision

    def keys(self):
        served = self.hosts.keys(self.site)
        return {key: value for key, value in served.items() if key.startswith("/app/")}

    def option_for(self, stores):
        return "" if stores == STORES else f"--store {self.hosts.home / stores[0]}"

    def draw_stores(self):
        """Return those that a command reads."""
        return self.chance.choice((STORES, STORES, (SECOND,)))

    def can_restore(self, item, stores):
        needed = [item, *map(self.stores.items.get, item.needs)]
        return self.stores.is_sound(item, *stores) and all(map(self.site.trusts, needed))

    def run(self, line, *, may_delete=False, killed_at=0, meanwhile=()):
        words = shlex.split(line)
        environment = {"ETCDPILOT_DECRYPT_WITH": str(self.key_file)}
        self.transcript.append(f"site-{self.site.number}$ etcdpilot {shlex.join(words)}")
        with guarded(self, self.stores, self.site.timeline, may_delete=may_delete):
            ended = self.hosts.run(self.site, words, environment, killed_at, meanwhile)
            self.transcript.append(f"{ended.err}{in_one_line(ended.out)}[exit {ended.code}]")
        if ended.code == KILLED:
            self.has_faults = True
            self.note(f"kill of {words[words[0] != 'restore']}")
        self.require("no command has an internal error", ended.code != INTERNAL_ERROR)
        if signer := self.site.signer:  # as the first signed backup advises
            self.site.trust([signer])
        return ended

    def must(self, line, **how):
        ended = self.run(line, **how)
        self.require("a command that nothing hinders succeeds", ended.code in (0, KILLED), line)
        return ended

    def draw_kill(self, latest):
        """Return the moment at which a quarter of the commands are killed, and else 0."""
        return self.chance.randint(1, latest) if self.chance.random() < 0.25 else 0

    def finish(self, line, latest_kill):
        if self.must(line, killed_at=self.draw_kill(latest_kill)).code == KILLED:
            self.must(line)


def printed(ended):
    return ended.out + ended.err


def in_one_line(output):
    return " ".join(output.split()) + "\n" if output.startswith(("{", "[")) else output
