"""Most of the time of `status` goes into imports, so it loads only what it needs."""

import subprocess
import sys

from etcdpilot.clusterfile.checked_file_cache import CHECKING

OF_STATUS = (
    "cli.status",
    "workflows.context.cluster_file",
    "workflows.context.cluster_context",
    "workflows.doctor.diagnose",
    "workflows.doctor.quick_probes",
    "workflows.doctor.record_probes",
    "workflows.doctor.doubts",
)
NOT_NEEDED = {
    "shutil",
    "etcdpilot.model.spec.certificates",
    "etcdpilot.model.spec.host_files",
    "etcdpilot.model.reports.starts",
    "etcdpilot.model.steps.steps",
    "etcdpilot.rendering.options",
    "etcdpilot.state.restores",
    "etcdpilot.workflows.context.external",
}


def loaded_by(*modules):
    names = ", ".join(f"etcdpilot.{each}" for each in modules)
    program = f"import sys; before = set(sys.modules); import {names}; print(*sys.modules.keys() - before)"
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    return set(done.stdout.split())


def test_status_loads_nothing_that_only_changes_need():
    assert loaded_by(*OF_STATUS) & NOT_NEEDED == set()


def test_the_cache_of_cluster_files_watches_all_code_that_checks_them():
    own = (each for each in loaded_by("clusterfile.load") if each.startswith("etcdpilot."))
    assert {each.split(".")[1] for each in own} <= set(CHECKING)
