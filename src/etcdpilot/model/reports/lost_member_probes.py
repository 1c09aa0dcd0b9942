"""What the hosts that answer see of members that seem lost."""

from msgspec import Struct, field

from etcdpilot.model.advice import Act, Remedy, instruct
from etcdpilot.model.errors import Refused
from etcdpilot.model.sentences import listed

STOP_THEM = instruct(
    "To give up a member that runs, stop its etcd or its machine first, and run this again.",
    Act.STOP,
)


class LostMemberProbes(Struct, frozen=True):
    alive: dict[str, tuple[str, str]] = field(
        default_factory=dict
    )  # peer URL, host that reaches it
    unprobed: tuple[str, ...] = ()

    @property
    def caution(self) -> str:
        text = f"No host could probe {listed(self.unprobed)}. Make sure that no etcd runs there."
        return text if self.unprobed else ""

    def refusal(self, remedy: Remedy) -> Refused:
        verb = "is" if len(self.alive) == 1 else "are"
        seen = (f"{host} reaches {name} at {url}." for name, (url, host) in self.alive.items())
        return Refused(
            f"{listed(tuple(self.alive))} {verb} not lost, and may accept writes.",
            why=" ".join(seen),
            remedy=Remedy(remedy, STOP_THEM),
            code="REF-044",
        )
