"""Revokes the certificates of a client or a former member, and reports what that has achieved."""

from collections.abc import Callable
from copy import replace
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import LeftUnhealthy, SpecError
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.revocations import EMPTY_LIST, RevokedSerial
from etcdpilot.model.state.serials import Serials
from etcdpilot.model.units import plural
from etcdpilot.observing.certificates.issued_client_files import unrecorded_certificates
from etcdpilot.pki.authority import CLOCK_TOLERANCE
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.checks.revocation_checks import bypass_refusals, no_list_refusals
from etcdpilot.planning.commands import revoke_plan
from etcdpilot.planning.converge import revocation_changes
from etcdpilot.planning.converge.watch_restarts import open_watches
from etcdpilot.state.issued_certificates import recorded_serials
from etcdpilot.state.records import CLIENTS, SERIALS
from etcdpilot.workflows.change import operations, planning_input
from etcdpilot.workflows.change.change_interface import Change, Goal
from etcdpilot.workflows.change.revocation_records import with_list
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext
from etcdpilot.workflows.pki.deliveries import end_problems_of


class Revocation(Struct, frozen=True):
    """What `pki revoke` has achieved, by a look at the members afterwards."""

    selection: revoke_plan.SelectedCertificates
    refusing: tuple[str, ...]  # members that have the list, and read it
    waiting: tuple[str, ...]  # the other members, such as those on unreachable hosts
    connected: tuple[str, ...]  # members that may still have connections from before
    unrecorded_before: datetime | None  # certificates from before then may be missing

    @property
    def shortfall(self) -> LeftUnhealthy | None:
        """Return the error to end with, if a certificate of this name may still be accepted."""
        name, unknown = self.selection.name, self.selection.unknown
        if unknown:
            ends = max(each.not_after for each in unknown)
            return LeftUnhealthy(
                f"{plural(len(unknown), 'certificate')} of {name} could not be revoked.",
                why="An earlier release has recorded no serial number, and the file is not here. "
                f"The members accept {name} until {ends:%Y-%m-%d}.",
                remedy=Remedy("Only a new CA ends that sooner:", revoke_plan.ROTATE),
            )
        if self.waiting:
            return LeftUnhealthy(
                f"The revocation list has not reached {listed(self.waiting)}.",
                why="A member that runs without it still accepts the revoked certificates.",
                remedy=Remedy("Once its host is reachable:", Command("apply")),
            )
        return None


@dataclass
class Revoking:
    """Plans the revocation of one name. A second run finishes an interrupted one."""

    name: str
    show: Callable[[Revocation], None]
    only_replaced: bool
    selection: revoke_plan.SelectedCertificates | None = None
    # The labels of the clients' certificates, before.
    watched: set[str] = field(default_factory=set)

    def change(self) -> Change:
        return Change(
            f"pki revoke {self.name}", self.plan, goal=Goal.KEEP_HEALTHY, report=self.report
        )

    async def plan(self, context: ClusterContext) -> Plan:
        """Put the certificates on the list, which is recorded when the user agrees to the plan."""
        for refusal in no_list_refusals(context.wanted):
            raise refusal.error
        if not context.identity.formed:
            what = f"{context.wanted.name} does not exist yet, or its state is not here."
            raise SpecError(what, remedy=Remedy("To see which:", Command("doctor")))
        inputs = await planning_input.look_at_whole_cluster(context)
        serials = known_serials(context, inputs.now)
        self.selection = revoke_plan.select(
            self.name, serials, inputs, only_replaced=self.only_replaced
        )
        refusals = (*filter(None, [self.selection.refusal]), *bypass_refusals(inputs))
        if refusals:
            return plan_of(inputs, refusals=refusals)
        if not self.selection.revoked:
            raise nothing_to_revoke(self.selection, serials, inputs)

        self.watched |= {x.label(copy) for x in inputs.recorded.clients for copy in x.copies}
        if not self.only_replaced:  # so that no renewal lets them in again
            others = (each for each in context.state.read(CLIENTS) if each.name != self.name)
            context.state.assume(CLIENTS, tuple(others))
        entries = (RevokedSerial(x.serial, inputs.now, True) for x in self.selection.revoked)
        longer = (inputs.recorded.revoked or EMPTY_LIST).plus(entries)
        inputs = with_list(context.state, inputs, longer)
        if not revoke_plan.lack_options(inputs):
            return revoke_plan.revocation_plan(inputs)
        first_lists = operations.plan_from_inputs(context, inputs, ends_watches=True)
        unfinished = tuple(revoke_plan.unfinished_refusals(inputs, first_lists))
        warnings = (revoke_plan.first_lists_warning(inputs), *first_lists.warnings)
        return replace(
            first_lists, refusals=(*first_lists.refusals, *unfinished), warnings=warnings
        )

    async def report(self, context: LockedContext) -> None:
        """Look at the members again, and show which of them refuse the certificates."""
        assert self.selection is not None
        inputs = await planning_input.look(context, planning_input.record_identity(context))
        still_watched = {x.label(copy) for x in inputs.recorded.clients for copy in x.copies}
        if ended := self.watched - still_watched:
            end_problems_of(ended, context.state)

        serials = {each.serial for each in self.selection.revoked}
        members = inputs.wanted.names & inputs.observed.membership.names
        refusing = []
        for member, host in inputs.observed.with_hosts(inputs.wanted.members):
            present = revocation_changes.list_on(member, host)
            if (
                present
                and serials <= present.serials
                and revocation_changes.reads_list(member, host)
            ):
                refusing.append(member.name)
        watches = open_watches(inputs)
        self.show(
            Revocation(
                self.selection,
                tuple(refusing),
                waiting=tuple(sorted(members.difference(refusing))),
                connected=watches.members if watches and watches.has_revoked else (),
                unrecorded_before=unrecorded_before(known_serials(context, inputs.now), inputs),
            )
        )


def known_serials(context: ClusterContext, now: datetime) -> Serials:
    """Return the recorded serial numbers, with the clients of an earlier release."""
    serials = recorded_serials(context.state, now).plus(unrecorded_certificates(context.state))
    context.state.assume(SERIALS, serials)
    return serials


def unrecorded_before(serials: Serials, inputs: PlanningInput) -> datetime | None:
    """Return when the record began, if a CA that is still trusted has signed before that."""
    authorities = (*inputs.recorded.authorities, *inputs.recorded.beside)
    made = [each.facts.not_before + CLOCK_TOLERANCE for each in authorities]
    is_older = serials.began and made and min(made) + timedelta(seconds=1) < serials.began
    return serials.began if is_older else None


def nothing_to_revoke(
    selection: revoke_plan.SelectedCertificates, serials: Serials, inputs: PlanningInput
) -> SpecError:
    """Explain that a name has no certificate to revoke, or none that is known here."""
    name = selection.name
    if selection.kept:
        what = f"{name} has no replaced certificate that is known to be out of use."
        why = "A client's former certificate counts as in use until its successor is delivered, "
        why += "and that of a member or a consumer while its host is unreachable."
        remedy = Remedy("To see what is in use:", Command("pki status"))
    else:
        valid = serials.valid_at(inputs.now).certificates
        what = f"No unexpired certificate of {name} is on record."
        why = f"On record: {listed(tuple(sorted({each.owner.name for each in valid})))}."
        remedy = Remedy("If another machine has issued it, with its own state, revoke it there.")
    if began := unrecorded_before(serials, inputs):
        unrecorded = (
            f"Serial numbers are recorded only since {began:%Y-%m-%d}. To end an older certificate:"
        )
        remedy = Remedy(remedy, unrecorded, revoke_plan.ROTATE)
    return SpecError(what, why=why, remedy=remedy)
