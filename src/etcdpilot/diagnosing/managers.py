"""Fits findings to what manages the cluster. The rules themselves do not ask what that is."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from etcdpilot.model.advice import Remedy
from etcdpilot.model.findings import Finding
from etcdpilot.model.spec.managers import Manager

# Their remedy is another release of etcd, or another option.
ABOUT_RELEASES = frozenset({"VER-001", "VER-002", "VER-005"})
ABOUT_OPTIONS = frozenset(
    {"AUTH-002", "CLU-014", "CLU-015", "CLU-016", "CLU-021", "CLU-029", "DATA-008", "DATA-009"}
    | {"HOST-006"}
)


def for_manager(findings: Iterable[Finding], manager: Manager) -> Iterator[Finding]:
    for finding in findings:
        if finding.rule in manager.by_design:
            continue
        remedy = manager.corrected(finding.remedy)
        if finding.rule in ABOUT_RELEASES and not manager.can_be_adopted:
            remedy = manager.upgrade
        elif finding.rule in ABOUT_OPTIONS and manager.options_place:
            remedy = Remedy(remedy, manager.options_place)
        yield replace(finding, remedy=remedy)
