"""The results of health checks."""

from enum import StrEnum

from msgspec import Struct

from etcdpilot.model.advice import Advice


class ProofOf(StrEnum):
    """Names the health checks whose results other code looks for."""

    SAME_DATA = "same data on all members that answer"
    READ = "a read"
    RENEWAL = "a lease renewal"
    LOG_IN = "log in to the host"


class Proof(Struct, frozen=True):
    """Holds the result of one health check, and why it failed.

    `where` is a member, or empty for the cluster. `checked` is False if the check does not hold
    only because it could not be made.
    """

    what: str
    where: str
    holds: bool
    why: Advice = ""
    checked: bool = True

    @property
    def title(self) -> str:
        """Name the check and its member for a report, such as "a read from etcd-0"."""
        return f"{self.what} from {self.where}" if self.where else self.what


class Health(Struct, frozen=True):
    """Holds the results of all health checks of a cluster."""

    proofs: tuple[Proof, ...]

    @property
    def healthy(self) -> bool:
        """Tell whether at least one check was made, and all have passed."""
        return bool(self.proofs) and all(proof.holds for proof in self.proofs)
