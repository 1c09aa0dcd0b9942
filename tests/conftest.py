"""Settings for all tests, and a summary of the skipped ones."""

from __future__ import annotations

import gc
import os
import signal
from collections import Counter
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

from etcdpilot.etcd.transport.probe_deadlines import SCALE_VARIABLE
from lab.support import forking
from lab.support.etcd_versions import usual_etcd
from lab.support.extent import FULL, LONG, QUICK, SEED, examples
from tests.support import quick_tests, rotation
from tests.support.durations import FileTimes, ProcessorTimes, put_slowest_first
from tests.support.long_results import reason_of

# No time limit for an example: on a busy machine, a slow one does not mean that the code is slow.
# Only `make faults` draws new examples, so that a commit that has passed once passes again.
settings.register_profile(
    "etcdpilot",
    deadline=None,
    derandomize=not FULL,
    max_examples=examples(100),
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("etcdpilot")
if not FULL:
    # Hypothesis would parse all our modules for constants to draw. That takes each process
    # seconds, and any edit would change the examples.
    providers.is_local_module_file = lambda _path: False

os.environ["ETCDPILOT_ETCD"] = usual_etcd()
forking.allow()
gc.set_threshold(20_000)
# Each of these saves etcd a third of its processor time for a write. A test host loses no write
# at a power cut, with or without fsync.
os.environ.setdefault("GOMAXPROCS", "1")
os.environ.setdefault("ETCDPILOT_LAB_SYNC", "no")

# No test uses the cloud accounts of whoever runs it, or asks a real metadata service for a role.
for name in [each for each in os.environ if each.startswith(("AWS_", "AZURE_", "GOOGLE_"))]:
    del os.environ[name]
os.environ |= {
    "AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://127.0.0.1:1",
    "GCE_METADATA_HOST": "127.0.0.1:1",
    "GCE_METADATA_IP": "127.0.0.1:1",
    "AZURE_MSI_ENDPOINT": "http://127.0.0.1:1",
}

# A shell starts background jobs without SIGINT, and programs that tests start would inherit that.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)

HERE = Path(__file__).parent
HOSTS = HERE / "hosts"
WITH_REAL_MEMBERS = ("tests/local/", "tests/hosts/", "tests/kubernetes/")
# These show that the deadlines which users get are long enough on a busy machine.
WITH_USUAL_DEADLINES = (
    "tests/local/doctor/test_one_judgement.py",
    "tests/local/doctor/test_status_and_health.py",
)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--rewrite", action="store_true", help="Renew the transcripts that these tests compare."
    )
    parser.addoption(
        "--record-times", action="store_true", help="Write the time of each file to build/."
    )


def is_worker(config: pytest.Config) -> bool:
    """Tell whether this is one of the processes that `-n` starts."""
    return hasattr(config, "workerinput")


def pytest_configure(config: pytest.Config) -> None:
    if not config.getoption("--record-times"):
        return
    if not config.getoption("numprocesses"):
        config.pluginmanager.register(ProcessorTimes())
    if not is_worker(config):
        config.pluginmanager.register(FileTimes(quick_tests.is_timed_by_this_run))


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """In `make test`, leave out the files without a quick test: each worker would compile them."""
    if config.getoption("markexpr") != "quick and not lab" or not collection_path.match(
        "test_*.py"
    ):
        return None
    if quick_tests.may_have_quick_tests(collection_path, config.rootpath):
        return None  # False would overrule `--ignore`
    return True


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector):
    """Let each worker begin with other files. In a fresh clone, all would compile the same file
    at the same time."""
    report = yield
    if is_worker(collector.config) and isinstance(collector, pytest.Directory):
        worker = collector.config.workerinput
        number = int(worker["workerid"].removeprefix("gw"))
        first = len(report.result) * number // worker["workercount"]
        report.result = report.result[first:] + report.result[:first]
    return report


def pytest_collection_finish() -> None:
    # Otherwise each full collection of garbage would visit all modules and all tests.
    gc.freeze()


@pytest.hookimpl(tryfirst=True)  # before `-m` selects
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if is_worker(config):
        put_slowest_first(items)
    for item in items:
        quick_tests.mark(item)
    if LONG:
        real = [item for item in items if item.nodeid.startswith(WITH_REAL_MEMBERS)]
        left_out = rotation.out_of_turn(real, SEED)
        config.hook.pytest_deselected(items=list(left_out))
        items[:] = [item for item in items if item not in left_out]
    if os.environ.get("ETCDPILOT_LAB") != "no":
        return
    for item in items:
        if item.path.is_relative_to(HOSTS):
            item.add_marker(
                pytest.mark.skip(reason="needs test hosts, which ETCDPILOT_LAB=no disables")
            )


@pytest.hookimpl(tryfirst=True)  # before the fixtures
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Give members twice the time to answer, because several clusters share the processors."""
    os.environ.pop(SCALE_VARIABLE, None)
    if item.nodeid.startswith(WITH_REAL_MEMBERS) and not item.nodeid.startswith(
        WITH_USUAL_DEADLINES
    ):
        os.environ[SCALE_VARIABLE] = "2"


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print why tests were skipped on this machine, one line for each reason."""
    reasons = Counter(reason_of(report) for report in terminalreporter.stats.get("skipped", []))
    if reasons:
        terminalreporter.section("skipped tests")
    for reason, number in reasons.most_common():
        terminalreporter.line(f"{number:>5}  {reason}")
    if QUICK:
        terminalreporter.line(
            "These were the quick tests. `make test-all` runs those of CI, and `make test-long` their variants."
        )
