"""Keeps the facts that a repair has reported to its page, in their order."""

from dataclasses import dataclass, field

from etcdpilot.console.recovery.copy_table import CopyTable
from etcdpilot.model.advice import Advice, Remedy
from etcdpilot.model.findings import Finding
from etcdpilot.model.losses import LossCause, LossReport
from etcdpilot.model.state.restore_record import Restore


@dataclass(frozen=True)
class Message:
    text: Advice
    is_warning: bool


@dataclass(frozen=True)
class StepResult:
    title: str
    has_succeeded: bool


@dataclass(frozen=True)
class Restored:
    """Holds the record of a finished restore, and what the user must do after it."""

    record: Restore | None
    tasks: tuple[Remedy, ...]


Entry = Finding | Message | CopyTable | LossReport | StepResult | Restored


@dataclass
class RepairLog:
    """The thread of the repair appends, and pages read."""

    entries: list[Entry] = field(default_factory=list)

    def of_type[Kind: Entry](self, kind: type[Kind]) -> list[Kind]:
        return [entry for entry in self.entries if isinstance(entry, kind)]

    def since_last_step(self) -> RepairLog:
        """Return the entries that describe the cluster as it is now."""
        recent: list[Entry] = []
        for entry in self.entries:
            if isinstance(entry, StepResult):
                recent.clear()
            else:
                recent.append(entry)
        return RepairLog(recent)

    def last_comparison(self) -> tuple[CopyTable | None, LossReport | None]:
        """Return the newest table of copies and the newest loss, unless one outdates the other."""
        table, loss = None, None
        for entry in self.entries:
            if isinstance(entry, CopyTable):
                table, loss = entry, None
            elif isinstance(entry, LossReport):
                table, loss = table if entry.follows_table else None, entry
        return table, loss

    def data_causes(self) -> tuple[LossCause, ...]:
        """Return whose data was missing or damaged at the newest comparison."""
        table, loss = self.last_comparison()
        comparison = table or loss
        return comparison.causes if comparison else ()
