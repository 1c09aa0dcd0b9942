"""The results of health checks."""

from enum import StrEnum

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Advice


class ProofOf(StrEnum):
    """The checks whose results other code looks for."""

    SAME_DATA = "same data on all members that answer"
    READ = "a read"
    LOG_IN = "log in to the host"


@dataclass(frozen=True, slots=True)
class Proof:
    """One check, and why it failed. `where`: a member, or empty for the cluster. `checked`:
    False if it does not hold because it could not be made."""

    what: str
    where: str
    holds: bool
    why: Advice = ""
    checked: bool = True

    @property
    def title(self) -> str:
        return f"{self.what} from {self.where}" if self.where else self.what


@dataclass(frozen=True, slots=True)
class Health:
    """`unchecked`: what cannot be checked from this machine, through no fault of the cluster."""

    proofs: tuple[Proof, ...]
    unchecked: tuple[str, ...] = ()

    @property
    def healthy(self) -> bool:
        return bool(self.proofs) and all(proof.holds for proof in self.proofs)

    @property
    def data_differs(self) -> bool:
        return any(
            each.what is ProofOf.SAME_DATA and each.checked and not each.holds
            for each in self.proofs
        )
