"""Describes an object in Kubernetes that somebody has edited or deleted."""

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.spec.pod_spec import GROUP

# Has a digest of our fields as we wrote them. With any other value, the object counts as edited.
WRITTEN_ANNOTATION = f"{GROUP}/written"
REVERT = "revert"
MOST_SHOWN = 3


class Drift(Struct, frozen=True):
    """`reference`: as kubectl takes it. `fields`: one phrase for each; none if it was deleted."""

    reference: str
    fields: tuple[str, ...] = ()
    may_be_old: bool = False  # the object lacks our mark, so the edit may have been tolerated
    cuts_off_clients: bool = False
    has_reached_member: bool = False  # its pod was made from the edited template

    @property
    def sentence(self) -> str:
        return f"{self.reference} {self.predicate}"

    @property
    def predicate(self) -> str:
        if not self.fields:
            return "was deleted."
        hidden = len(self.fields) - MOST_SHOWN
        more = f"; and {hidden} more" if hidden > 0 else ""
        return f"was edited: {'; '.join(self.fields[:MOST_SHOWN])}{more}."

    def way_to_release(self, kubectl: Command) -> Remedy:
        """Say how to let etcdpilot revert an edit that may be old."""
        return Remedy(
            "The edit may be older than this release of etcdpilot, so it is only reported. To have it reverted:",
            kubectl.plus(
                "annotate --overwrite {} {}={}", self.reference, WRITTEN_ANNOTATION, REVERT
            ),
        )
