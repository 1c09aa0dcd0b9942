"""The state of a running sequence: its sites, the model, and the transcript."""

import json
import random
import shlex
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path

import pyrage
import yaml

from lab.generators.stores.model import (
    CA_KEY,
    FIRST,
    SECOND,
    SIGNING_KEY,
    STORES,
    Cluster,
    Stores,
    Timeline,
)
from lab.generators.stores.retention import policy_of
from lab.generators.stores.rules import Guard, Judge

KILLED, REFUSED, INTERNAL_ERROR = -9, 3, 70
FIRST_KEY = pyrage.x25519.Identity.generate()  # of all lives, so that they can share a beginning
PASSPHRASE = "five words for an export"


@dataclass
class Site:
    """A host, and a directory with a cluster file and a state."""

    number: int
    folder: Path
    settings: dict = field(default_factory=dict)
    timeline: Timeline | None = None
    credentials: tuple[bytes, ...] = ()  # of its client: CA, certificate and key
    clone: tuple | None = None  # its settings and state at an earlier time
    clock_error: float = 0  # seconds by which the machine with the state is ahead
    knows_stores: bool = False  # its state has saved a backup to both of the present stores
    has_old_export: bool = False
    is_clone: bool = False
    is_rehearsal: bool = False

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
    def peer_ca(self):
        return (self.state / "authorities/peer-ca.crt").read_bytes()

    @property
    def has_missed_restore(self):
        identity = self.state / "identity.json"
        return self.has_old_export and self.cluster.ids[-1] not in identity.read_text()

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
        self.cluster.peer_ca = self.peer_ca
        self.take_certificates()

    def take_certificates(self):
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
        self.sites = [Site(number, hosts.home / f"site-{number}") for number in range(3)]
        self.site, self.other_site, self.spare_site = self.sites
        self.chance = random.Random(sequence.seed)
        self.values = count()
        self.transcript = []
        self.key_file = hosts.home / "keys.txt"
        self.first_key = self.new_key(FIRST_KEY)
        self.broken_rule = ""
        self.has_faults = False  # anything that a check of the stores may report
        self.has_lost_store = False
        self.exported = set()
        self.changes = None  # of the stores, by the last command

    @property
    def story(self):
        lines = "\n".join(self.transcript).replace(f"{self.hosts.home}/", "")
        return f"seed {self.sequence.seed}\n{lines}"

    def note(self, event, detail=""):
        self.counts["event", event] += 1
        self.transcript.append(f"# {event} {detail}".rstrip())

    def new_key(self, private=None):
        """Return a public key. The user keeps all private ones in one file."""
        keys = self.stores.private_keys
        keys.append(private or pyrage.x25519.Identity.generate())
        self.give_keys(keys)
        return str(keys[-1].to_public())

    def give_keys(self, keys):
        self.given_keys = list(keys)
        self.key_file.touch(0o600)
        self.key_file.write_text("".join(f"{each}\n" for each in keys))

    @contextmanager
    def wrong_clock(self, seconds):
        site = self.site
        site.clock_error = seconds
        yield
        site.clock_error = 0

    def describe_site(self):
        """The second site has a copy of the first cluster file, with another host."""
        site, home = self.site, self.hosts.home
        backup = {
            "store": str(home / FIRST),
            "copy": {"store": str(home / SECOND)},
            "recovery-key": self.first_key,
            "keep": self.chance.choice(({"last": 1}, {"last": 2}, {"daily": 2})),
            "stream": {"keep": "1d"},
            "on-members": False,  # the model knows only what is in the stores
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
        ended = self.must("apply --yes --empty")  # the store may have backups of this name
        self.site.hand_out_certificates()
        self.site.cluster.ids.append(self.hosts.cluster_id(self.site))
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
        site, words, began = self.site, shlex.split(line), self.hosts.now
        environment = {
            "ETCDPILOT_DECRYPT_WITH": str(self.key_file),
            "ETCDPILOT_PASSPHRASE": PASSPHRASE,
        }
        clock = f" (clock {site.clock_error / 3600:+.4g} h)" if site.clock_error else ""
        self.transcript.append(f"site-{site.number}{clock}$ etcdpilot {shlex.join(words)}")
        site.is_rehearsal |= "--rehearse" in words
        policy = policy_of(words, site.backup["keep"]) if may_delete else None
        guard = Guard(self, self.stores, site, policy)
        ended = self.hosts.run(site, words, environment, killed_at, meanwhile)
        self.transcript.append(f"{ended.err}{in_one_line(ended.out)}[exit {ended.code}]")
        self.changes = self.stores.read_changes(site.timeline, began, site.clock_error)
        guard.judge(self.changes, self.hosts.now)
        if ended.code == KILLED:
            self.has_faults = True
            self.note(f"kill of {words[words[0] != 'restore']}")
        self.require("no command has an internal error", ended.code != INTERNAL_ERROR)
        if (
            signer := site.signer
        ) and not site.has_old_export:  # as the first signed backup advises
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
