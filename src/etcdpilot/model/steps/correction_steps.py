"""The steps that repair members in their own files. Part of the closed set of
`model/steps/steps.py`. Corrections hold whole files, so they are not stored with a step."""

from etcdpilot.model.corrections import MemberCorrection
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.step_facts import (
    NO_EFFECT,
    DataEffect,
    Effects,
    KeepsMembership,
    OfMembers,
    Trait,
)

AFTER_START = {MemberState.DOWN: MemberState.VOTING, MemberState.ADDED: MemberState.LEARNING}


class RecordCorrections(OfMembers, KeepsMembership, frozen=True):
    """Copy the files that will change, and note on each host what is to be done."""

    members: tuple[str, ...]
    corrections: tuple[MemberCorrection, ...] = ()

    explaining = ("corrections",)
    traits = Trait.HARMLESS
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"prepare {listed(self.members)}, and keep a copy of each file that changes"


class RenewInPlace(OfMembers, KeepsMembership, frozen=True):
    """Write renewed certificates into the members' own files, and restart nothing.

    That ends the corrections of all but the members that are `to_restart` in the next step.
    """

    members: tuple[str, ...]
    corrections: tuple[MemberCorrection, ...] = ()
    to_restart: tuple[str, ...] = ()

    explaining = ("corrections",)
    traits = Trait.HARMLESS

    @property
    def effects(self) -> Effects:
        """Declare that the members may meet their peers again."""
        return {DataEffect.CONNECTS: self.members}

    def __str__(self) -> str:
        return f"renew the certificates of {listed(self.members)} in their own files"


class EmptyMembers(OfMembers, KeepsMembership, frozen=True):
    """Stop members that are not in the member list, and rename their data."""

    members: tuple[str, ...]
    corrections: tuple[MemberCorrection, ...] = ()

    explaining = ("corrections",)
    traits = Trait.NONE

    @property
    def effects(self) -> Effects:
        """Declare that the members stop for good, and that their data is set aside."""
        return {DataEffect.DISMISSES: self.hosts, DataEffect.SETS_ASIDE: self.hosts}

    def __str__(self) -> str:
        return f"stop {listed(self.members)}, and set any data of it aside"


class CorrectMembers(OfMembers, frozen=True):
    """Edit the members' own files as corrected, and have systemd or the kubelet restart them.

    `is_rolling`: they serve but refuse us, and the next member stops only once they are back.
    """

    members: tuple[str, ...]
    corrections: tuple[MemberCorrection, ...] = ()
    is_rolling: bool = False

    explaining = ("corrections",)
    traits = Trait.PAUSES_MEMBER | Trait.STARTS

    @property
    def effects(self) -> Effects:
        """Declare that the members restart, and whose data is set aside or rebuilt from its WAL."""
        renaming = [each for each in self.corrections if each.set_aside]
        losing_wal = tuple(each.name for each in renaming if each.sets_wal_aside)
        keeping_wal = tuple(each.name for each in renaming if not each.sets_wal_aside)
        return {
            DataEffect.STOPS: self.members,
            DataEffect.SETS_ASIDE: losing_wal,
            DataEffect.REPLAYS: keeping_wal,
            DataEffect.STARTS: self.members,
        }

    def __str__(self) -> str:
        if self.corrections and all(each.rejoins and not each.files for each in self.corrections):
            return f"start {listed(self.members)} with an empty WAL"
        if any(each.renews for each in self.corrections):
            return f"restart {listed(self.members)}"
        return f"correct and restart {listed(self.members)}"

    def after(self, before: Membership) -> Membership:
        """Predict that the corrected members run: as voters, or as learners if they were added."""
        for name in self.members:
            if state := AFTER_START.get(before.state_of(name)):
                before = before.with_state(name, state)
        return before
