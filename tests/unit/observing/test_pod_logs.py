"""Both logs of a pod explain why it does not work, also while its container runs."""

from types import SimpleNamespace

import pytest

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.observing.pods.pod_reports import with_log
from tests.unit.doctor_evidence import SILENT, dead
from tests.unit.pod_evidence import RUNNING, failing, in_pods, pod, reported, waiting
from tests.unit.start_evidence import SERVES, fatal

ENDED = waiting("CrashLoopBackOff", exitCode=1)
AGAIN = ENDED | RUNNING | {"restartCount": 1}
RESTARTED = waiting("CrashLoopBackOff", exitCode=0) | RUNNING | {"restartCount": 1}
INFO = "etcd 10:00:01.20 INFO  ==> Stopping etcd"
SCRIPT = f"etcd 10:00:00.10 \x1b[38;5;1mERROR\x1b[0m ==> No active endpoints\n{INFO}"
DENIED = fatal("open /data/member: permission denied")
LOCKED = '{"level":"info","msg":"db file is flocked by another process, or taking too long"}'


async def logged(status, older, current, number=2):
    async def logs(*_, previous, **__):
        return older if previous else current

    return await with_log(SimpleNamespace(logs=logs), "apps", reported(pod(number, status)), True)


@pytest.mark.parametrize(
    ("status", "older", "current", "words"),
    [
        (AGAIN, DENIED, INFO, "permission denied"),
        (RUNNING, "", f"{DENIED}\n{INFO}", "permission denied"),
        (ENDED, DENIED, INFO, "permission denied"),
        (RUNNING, "", LOCKED, "flocked"),
        (AGAIN, DENIED, LOCKED, "flocked"),
        (ENDED, "", SCRIPT, "No active endpoints"),
        (AGAIN, SCRIPT, INFO, "No active endpoints"),
        (RUNNING, "", SCRIPT, "No active endpoints"),
    ],
    ids=range(8),
)
async def test_the_cause_is_quoted(status, older, current, words):
    first = diagnose(failing(await logged(status, older, current)))[0]
    assert first.rule == "POD-004" and words in first.why


@pytest.mark.parametrize(
    ("status", "older", "current", "words"),
    [
        (RUNNING, "", INFO, "script has not finished"),
        (RESTARTED, SERVES, INFO, "script has not finished"),
        (RESTARTED, SERVES, f"INFO ==> no data from previous deployments\n{INFO}", "lost its data"),
        (ENDED, "", "Error: etcdserver: member not found", "removed"),
    ],
    ids=range(4),
)
async def test_a_script_that_hides_etcd_leads_to_the_repair(status, older, current, words):
    first = diagnose(failing(await logged(status, older, current)))[0]
    assert words in first.what and "etcdpilot repair" in str(first.remedy)


async def test_a_script_that_has_started_etcd_is_not_blamed():
    started = await logged(RUNNING, "", f'{INFO}\n{{"etcd-version":"3.5.21"}}')
    for evidence in (failing(started), in_pods(await logged(RUNNING, "", INFO))):
        assert "POD-004" not in [each.rule for each in diagnose(evidence)]


async def test_a_known_cause_comes_before_a_running_script():
    reports = (await logged(RUNNING, "", INFO), await logged(ENDED, "", DENIED, 3))
    first, second, *_ = diagnose(in_pods(*reports, failed=(dead(2, SILENT), dead(3, SILENT))))
    assert "permission" in first.what and "start script" in second.what


async def test_a_cured_error_is_not_repeated():
    report = await logged(AGAIN, DENIED, SERVES)
    for evidence in (in_pods(report), failing(report)):
        assert "POD-004" not in [each.rule for each in diagnose(evidence)]
