"""Decides whose keys must agree before a new member may vote.

A new member copies the leader. If the leader's data is wrong, that copy can make it the majority.
So the leader must agree with each voter that stays and answers, and with at least one if another
stays. Keys that could not be read are no agreement.
"""

from collections.abc import Iterable, Mapping
from copy import replace

from msgspec import Struct, field

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import KEYS_UNREAD
from etcdpilot.model.etcd.comparison import ALONE, Difference, Digests, differences
from etcdpilot.model.knowledge import Known, Unknown, known_values
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.unreachable import NoAnswer

SILENT = Unknown("it does not answer this machine")
NOT_READ = Unknown("its keys were not read")


class ComparedVoters(Struct, frozen=True):
    """Holds the digests of the voters' keys, from one complete comparison.

    `outvoted`: a majority contradicts these voters, and the user has chosen its data.
    """

    digests: Digests = field(default_factory=dict)
    outvoted: frozenset[str] = frozenset()

    def without(self, names: Iterable[str]) -> ComparedVoters:
        """Forget the digests of these members, because a start may give them other data."""
        started = set(names)
        kept = {name: each for name, each in self.digests.items() if name not in started}
        return replace(self, digests=kept)


class Voters(Struct, frozen=True):
    """Describes the voters that a new member joins.

    `leader` is empty if it leaves before that, so that any of the others may be copied. `learner`
    names the new member if its own keys are compared, in place of the leader's.
    """

    answering: frozenset[str]
    silent: frozenset[str] = frozenset()
    leaving: frozenset[str] = frozenset()
    leader: str = ""
    learner: str = ""

    @property
    def staying(self) -> frozenset[str]:
        """Name the voters that stay. If all leave, their data lives on, so all of them count."""
        everyone = self.answering | self.silent
        return everyone - self.leaving or everyone

    @property
    def source(self) -> frozenset[str]:
        """Name the member whose data is going to get another vote, if that is known."""
        return frozenset({self.learner or self.leader}) - {""}

    def unread(self, digests: Digests) -> dict[str, Unknown]:
        """Return why the keys are unknown, for each member without which nobody may be promoted."""
        if len(self.staying | self.source) < 2:
            return {}
        needed = (self.staying & self.answering) | self.source
        if len(needed - {self.learner}) < 2:
            needed |= self.staying
        reasons = {}
        for name in sorted(needed):
            digest = SILENT if name in self.silent else digests.get(name, NOT_READ)
            if isinstance(digest, Unknown):
                reasons[name] = digest
        return own_failures(reasons) or reasons

    def difference(self, digests: Digests) -> Difference | None:
        """Return a difference that forbids the promotion.

        There is none if a majority contradicts only voters that leave, and were not copied.
        """
        members = self.answering | self.silent | self.source
        known = known_values((name, each) for name, each in digests.items() if name in members)
        for difference in differences(known, {self.learner}):
            outliers = set(difference.outliers)
            if not outliers or outliers & (self.staying | self.source):
                return difference
        return None

    def are_settled_by(self, digests: Digests) -> bool:
        """Tell whether these digests answer the question, with yes or with no."""
        return self.difference(digests) is not None or not self.unread(digests)


def own_failures(digests: Mapping[str, Known[object] | Unknown]) -> dict[str, Unknown]:
    """Return why members could not be read, without those that only had no other to compare."""
    unknown = {name: each for name, each in digests.items() if isinstance(each, Unknown)}
    return {name: each for name, each in unknown.items() if each != ALONE}


def unread_refusal(what: str, unread: Mapping[str, Unknown], voters: Voters) -> Refusal:
    """Build the refusal that says whose keys could not be read, and how to go on."""
    reasons = [
        f"The keys of {name} could not be read: {each.why}." for name, each in unread.items()
    ]
    logins = (each.remedy for each in unread.values() if each.kind is NoAnswer.PERMISSION_DENIED)
    remedy = Remedy(
        *dict.fromkeys(logins),
        "Run the same command again when they can be read. To check that:",
        Command("doctor --compare-data"),
    )
    # No working voter may leave while a learner waits, or while the quorum counts one that is down.
    in_the_way = sorted(({voters.learner} | (voters.silent & voters.leaving)) - {""})
    names = tuple(dict.fromkeys(map(plain_name, (*in_the_way, *unread))))
    if voters.answering - unread.keys() and not voters.silent & unread.keys():
        remedy = Remedy(
            remedy,
            f"Or remove {listed(names)}, and add new members afterwards:",
            *(Command("member remove {}", name) for name in names),
        )
    facts = {"unread_members": list(unread)}
    return Refusal(what, "\n".join(reasons), remedy, KEYS_UNREAD, facts=facts)
