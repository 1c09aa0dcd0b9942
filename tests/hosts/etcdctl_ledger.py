"""Records acknowledged writes, for members that only the etcdctl beside them can reach."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial

from lab.support.waits import until

PATIENCE = 180


@dataclass
class EtcdctlLedger:
    """`members` has for each name a function that runs etcdctl there, and returns its output."""

    members: Mapping[str, Callable[[str], str]]
    acknowledged: dict[str, str] = field(default_factory=dict)

    def write(self, member: str) -> None:
        key = f"/ledger/{len(self.acknowledged)}"
        etcdctl = self.members[member]
        until(lambda: "OK" in etcdctl(f"put {key} {member}"), PATIENCE, what=f"a write to {member}")
        self.acknowledged[key] = member

    def verify(self) -> None:
        """Write through each member, then read all writes back from each."""
        for member in self.members:
            self.write(member)
        for member, etcdctl in self.members.items():
            words = until(partial(etcdctl, "get --prefix /ledger/"), PATIENCE).split()
            assert dict(zip(words[::2], words[1::2], strict=True)) == self.acknowledged, member
