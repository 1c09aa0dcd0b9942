"""Which certificates are in use, read from the hosts and the clients themselves."""

from dataclasses import dataclass, field
from pathlib import Path

from lab.generators.simulate.variants import PATRONI_HOST
from lab.generators.simulate.world import tls
from lab.generators.simulate.world.raft import parts
from lab.generators.years.messages import date_of

CA, OPERATOR, CONSUMER = "CA", "etcdpilot", "patroni"


@dataclass
class Client:
    """A program with the files of `pki client`. `habit`: as `Setup.client`."""

    name: str
    folder: Path
    habit: str
    copies: dict = field(default_factory=dict)

    @property
    def paths(self):
        return [self.folder / name for name in ("ca.crt", f"{self.name}.crt", f"{self.name}.key")]

    def take_files(self):
        for path in filter(Path.exists, self.paths):
            self.copies[path] = path.read_bytes()
            if self.habit == "moved":
                path.unlink()

    @property
    def party(self):
        if self.habit == "in place":
            self.take_files()
        return tls.Party(*(self.copies[path] for path in self.paths))

    def is_accepted_by(self, process, now):
        outcome = tls.handshake(self.party, process.party(), process.machine.address, now)
        return outcome is tls.Outcome.ACCEPTED


@dataclass(frozen=True)
class Expiry:
    """`needs_person`: not even a timer that reaches everything could prevent it."""

    holder: str
    begin: float
    end: float
    needs_person: bool
    is_running: bool = field(default=True, compare=False)

    @property
    def renewal(self):
        """The manual promises it when a third of the lifetime is left."""
        return self.end - (self.end - self.begin) / 3

    def is_named_by(self, message):
        holder = "this machine|controller|etcdpilot" if self.holder == OPERATOR else self.holder
        return message.says(rf"\b({holder})s?\b", "expire|valid", date_of(self.end))


def expiries_in(pem, holder, needs_person, is_running=True):
    for certificate in tls.parsed(pem):
        begin, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
        yield Expiry(holder, begin.timestamp(), end.timestamp(), needs_person, is_running)


def expiries_of(team):
    """List those of the members, also on hosts that are off, of their CAs, and of all clients."""
    is_given, expiries = team.setup.tls == "given", []
    for holder, machine in holders_of(team).items():
        for path, file in machine.files.items():
            if path.endswith("ca.crt") and holder in team.serving:
                expiries += expiries_in(file.content, CA, True)
            elif path.endswith(".crt") and not path.endswith("ca.crt"):
                is_running = machine.is_on and holder in (*team.serving, CONSUMER)
                expiries += expiries_in(file.content, holder, is_given, is_running)
    own = team.site.file.parent / "pki/root.crt" if is_given else team.site.state / "client.crt"
    expiries += expiries_in(own.read_bytes(), OPERATOR, is_given)
    for client in team.clients:
        expiries += expiries_in(client.party.certificate, client.name, client.habit != "in place")
    return list(dict.fromkeys(expiries))


def holders_of(team):
    world, holders = team.world, {}
    if world.leader:
        for member in world.leader.store.members.values():
            holders[member.name] = world.machines[parts(member.peer_urls[0])[1]]
    if team.setup.consumer:
        holders[CONSUMER] = world.machines[PATRONI_HOST]
    return holders
