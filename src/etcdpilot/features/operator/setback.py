"""A change or a request that has failed, as the status records it. No I/O.

Another try may stop a member again, as for an option with which etcd does not start, or fetch a
whole backup again. So the tries become rare, while the rounds go on with everything else.
"""

from copy import replace
from datetime import datetime, timedelta

from msgspec import Struct

from etcdpilot.features.operator.conditions import StatusProblem, for_reader, timestamp
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.json_values import AwareTime, from_json
from etcdpilot.model.next_step import repairs_in
from etcdpilot.model.spec.resources import ResourceName

FIRST_WAIT, LONGEST_WAIT = timedelta(seconds=30), timedelta(hours=1)


class Setback(Struct, frozen=True):
    failures: int
    until: AwareTime
    what: str
    why: str
    remedy: str
    repairs: tuple[str, ...] = ()  # the verbs of those that the remedy advises

    @classmethod
    def after(
        cls, before: Setback | None, error: EtcdpilotError, name: ResourceName, now: datetime
    ) -> Setback:
        earlier = before.failures if before else 0
        until = now + min(FIRST_WAIT * 2 ** min(earlier, 10), LONGEST_WAIT)
        what, why, remedy = (
            for_reader(each, name) for each in (error.what, error.why, error.advice)
        )
        return cls(earlier + 1, until, what, why, remedy, tuple(sorted(repairs_in(error.advice))))

    @classmethod
    def read(cls, document: object) -> Setback | None:
        try:
            found: Setback = from_json(cls, document)
        except ValueError:
            return None
        return found

    def problem(self, reason: str) -> StatusProblem:
        why = f"{self.why}\nThe operator tries again after {timestamp(self.until)}.".strip()
        problem = StatusProblem(reason, self.what, why, self.remedy, key=reason)
        return replace(problem, advised_earlier=self.repairs)
