"""Where findings about certificates stand among the others."""

from collections.abc import Sequence
from dataclasses import replace

from etcdpilot.model.advice import Remedy
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.certificate_rows import is_blocking, is_of_expiry

CONSEQUENCES = ("CLU-003", "CLU-022")  # no quorum; no member answers


def among(certificates: Sequence[Finding], others: Sequence[Finding]) -> list[Finding]:
    """Causes come first. A certificate that is still valid, or that only a consumer uses, explains
    no other finding."""
    later = [each for each in certificates if is_of_expiry(each) and not each.stops]
    if any(map(is_blocking, certificates)):
        others = [after_renewal(each) if each.rule in CONSEQUENCES else each for each in others]
    return [*(each for each in certificates if each not in later), *others, *later]


def after_renewal(finding: Finding) -> Finding:
    first = "Renew the expired certificates first. If that does not help:"
    return replace(finding, remedy=Remedy(first, finding.remedy))
