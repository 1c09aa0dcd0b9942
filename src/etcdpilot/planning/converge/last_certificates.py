"""Renews the certificates that members still use although the cluster file says `mode: off`.

They need them until the last member has changed to http, and that change may wait for months. etcd
reads its own certificates for every handshake, so even expired ones are replaced without a restart.
"""

from collections.abc import Iterable, Iterator
from copy import replace

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.spec.files import Files
from etcdpilot.model.state.rotation import RotationPhase
from etcdpilot.model.steps.certificate_steps import IssueOperatorCertificate
from etcdpilot.model.steps.steps import Step, WriteFiles
from etcdpilot.planning.checks.certificates import authority_names, ends, operator_due
from etcdpilot.planning.checks.files import all_changes, with_files
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.checks.lifetimes import is_ending, replaceable_files
from etcdpilot.platforms.member_files import last_certificates

STILL_NEEDED = "members use TLS until all of them have changed to http"
RENEWS_FIRST = (
    "The certificates are renewed first, because the members need them during the change to http. "
    "Then the other changes are planned."
)


def has_last_certificates(inputs: PlanningInput) -> bool:
    """Tell whether members still use certificates although the cluster file turns TLS off."""
    return bool(last_certificates(inputs.wanted, inputs.observed))


def first_renewal(inputs: PlanningInput) -> Plan | None:
    """Plan a renewal before the rest of the change to http, if certificates are about to expire.

    Returns None if none that is still in use expires within a day. The plan is refused if etcdpilot
    cannot renew them.
    """
    if not has_last_certificates(inputs):
        return None
    why = next(expiring(inputs), "")
    if not why:
        return None
    if not can_renew(inputs):
        return plan_of(inputs, refusals=[cannot_renew(inputs, why)])
    # A paused Patroni may not reach the members before the rest is done, so it is resumed then.
    alone = replace(inputs, wanted=replace(inputs.wanted, consumers=()))
    return replace(plan_of(alone, renewal_steps(inputs), warnings=[RENEWS_FIRST]), continues=True)


def last_renewal_plan(
    inputs: PlanningInput, afterwards: Iterable[Step] = (), *, everything: bool = False
) -> Plan:
    """Plan to renew the certificates that members still use on their way to http.

    It renews those that are due, or `everything`, and then takes the steps `afterwards`.
    """
    if not can_renew(inputs):
        return plan_of(inputs, refusals=[cannot_renew(inputs, next(expiring(inputs), ""))])
    return plan_of(inputs, (*renewal_steps(inputs, everything=everything), *afterwards))


def renewal_steps(inputs: PlanningInput, *, everything: bool = False) -> Iterator[Step]:
    """Yield the steps that renew the certificates of etcdpilot and the members that are due.

    With `everything`, those that are not due are renewed too.
    """
    if everything or operator_due(inputs):
        yield IssueOperatorCertificate(STILL_NEEDED)
    files = replaceable(inputs)
    due = files if everything else all_changes(inputs, files)
    if due:
        yield WriteFiles(tuple(due.items()), because=STILL_NEEDED)


def replaceable(inputs: PlanningInput) -> Files:
    """Return the certificates and keys in use that can be reissued with the same names."""
    files = last_certificates(inputs.wanted, inputs.observed)
    return with_files({name: replaceable_files(each, name, inputs) for name, each in files.items()})


def expiring(inputs: PlanningInput) -> Iterator[str]:
    """Yield a sentence for each certificate still in use that has expired, or is about to."""
    for name in last_certificates(inputs.wanted, inputs.observed):
        for path, facts in inputs.observed.reachable[name].certificates:
            if is_ending(facts, inputs.now):
                yield f"{path} of {name}: {ends(facts, inputs.now)}."
    own = inputs.recorded.operator
    if own is not None and is_ending(own, inputs.now):
        yield f"The client certificate of etcdpilot: {ends(own, inputs.now)}."


def can_renew(inputs: PlanningInput) -> bool:
    """Tell whether etcdpilot can renew all expiring certificates that are still in use.

    It cannot if the CA is about to expire or is somebody else's, during `pki rescue`, or if the
    settings with which they were issued have been deleted from the cluster file.
    """
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    signers = [inputs.recorded.authority(name) for name in authority_names(wanted)]
    can_sign = all(each and not is_ending(each.facts, inputs.now) for each in signers)
    paths = {(name, file.path) for name, files in replaceable(inputs).items() for file in files}
    rotation = inputs.recorded.rotation
    if rotation and rotation.phase is RotationPhase.RESCUING:  # no member trusts the new CA yet
        return False
    if not (wanted.tls.issuer.issues_here and can_sign):
        return False
    for name in last_certificates(wanted, inputs.observed):
        for path, facts in hosts[name].certificates:
            if is_ending(facts, inputs.now) and (name, path) not in paths:
                return False
    return True


def cannot_renew(inputs: PlanningInput, why: str) -> Refusal:
    """Build the refusal for certificates still in use that this cluster file cannot renew."""
    return Refusal(
        f"Members of {inputs.wanted.name} still use certificates, which cannot be renewed with this cluster file.",
        f"{why} They are needed until all members have changed to http.".strip(),
        Remedy(
            "Write `tls` in the cluster file as it was before `mode: off`. Replace certificates that you provide, and run:",
            Command("apply"),
            "Then set `mode: off` again, and repeat that command.",
        ),
        "I12",
    )
