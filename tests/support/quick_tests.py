"""Divides the tests between `make test` and the rest of `make test-all`, so none runs twice."""

from __future__ import annotations

from pathlib import Path

import pytest

from lab.support.etcd_versions import quick_versions
from tests.support.rotation import is_release, parameters_of

QUICK_FOLDERS = ("tests/unit/", "tests/scenarios/")
# These read the whole source, fuzz, try every state, or run many commands.
# `make test-all` runs them.
SLOW_UNIT_TESTS = (
    "tests/unit/cli/test_conventions.py",
    "tests/unit/cli/test_one_way.py",
    "tests/unit/cli/test_warnings.py",
    "tests/unit/clusterfile/test_cluster_file_hostile.py",
    "tests/unit/diagnosing/test_doctor.py::test_a_failed_probe_adds_no_cause",
    "tests/unit/diagnosing/test_observed.py::test_a_failed_probe",
    "tests/unit/features/dashboard/test_dashboard_history.py",
    "tests/unit/features/lint/test_lint_understanding.py",
    "tests/unit/features/operator/test_operator_manifests.py",
    "tests/unit/files/test_one_reader.py",
    "tests/unit/kube/test_kube_api.py",
    "tests/unit/libs/test_go_templates.py",
    "tests/unit/libs/test_kubernetes_values.py",
    "tests/unit/planning/test_existing_cluster.py::test_planning_again_after_every_cut_off",
    "tests/unit/planning/test_plans.py::test_after_an_interruption_at_any_step",
    "tests/unit/planning/test_repair_table.py::test_every_state_leads_to_health_without_harm[3-4]",
    "tests/unit/planning/test_rotation.py::test_an_interrupted_ca_rotation",
    "tests/unit/planning/test_rotation.py::test_leaving_out_any_step",
    "tests/unit/planning/test_upgrades.py::test_upgrades_and_downgrades_interrupted_at_any_step",
    "tests/unit/project/test_architecture.py",
    "tests/unit/project/test_benchmarks.py",
    "tests/unit/project/test_fuzzing.py",
    "tests/unit/project/test_long_run.py",
    "tests/unit/project/test_named_codes.py",
    "tests/unit/project/test_suggested_commands.py",
    "tests/unit/project/test_terms.py",
    "tests/unit/project/test_typed_advice.py",
    "tests/unit/project/test_without_kubernetes.py",
    "tests/unit/workflows/repair/rebuild/test_rebuild_readings.py",
    "tests/unit/workflows/repair/rebuild/test_service_rebuild.py",
    "tests/unit/workflows/test_command_table.py",
    "tests/unit/workflows/test_rebuild_order.py",
    "tests/unit/workflows/test_thousand_days.py",
    "tests/unit/workflows/test_unwritten_histories.py",
)


def is_listed_as_quick(test_id: str) -> bool:
    return test_id.startswith(QUICK_FOLDERS) and not test_id.startswith(SLOW_UNIT_TESTS)


def may_have_quick_tests(path: Path, root: Path) -> bool:
    is_listed = is_listed_as_quick(path.relative_to(root).as_posix())
    return is_listed or b"mark.quick" in path.read_bytes()


def mark(item: pytest.Item) -> None:
    """Add the marks by which the Makefile selects. `make test` runs "quick and not lab"."""
    if is_listed_as_quick(item.nodeid):
        item.add_marker(pytest.mark.quick)
    for value in parameters_of(item).values():
        if is_release(value) and value.version not in map(str, quick_versions()):
            item.add_marker(pytest.mark.lab)
