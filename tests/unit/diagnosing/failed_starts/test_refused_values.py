"""A value that etcd or a start script refuses is named, and its correction keeps what was meant."""

from copy import replace

import pytest

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.lint.value_rules import HTTP2_SUITES
from etcdpilot.model.knowledge import Known
from etcdpilot.observing.starts.log_endings import log_report
from tests.unit.diagnosing.installed_files import START, after_edits
from tests.unit.diagnosing.sound_members import member, start_of
from tests.unit.features.lint.lint_runs import found_in
from tests.unit.pod_evidence import CRASHED, failing
from tests.unit.start_evidence import all_down, fatal

STRONG, REQUIRED = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", HTTP2_SUITES[1]


@pytest.mark.parametrize(
    ("name", "wrong", "right"),
    [
        ("cipher-suites", f'"{STRONG}","{REQUIRED}"', f"{STRONG},{REQUIRED}"),
        ("cipher-suites", STRONG, ",".join((STRONG, *HTTP2_SUITES))),
        ("auto-compaction-retention", " 2h", "2h"),
        ("quota-backend-bytes", "4.294967296e+09", "4294967296"),
    ],
)
def test_the_value_in_a_manifest_is_corrected_and_not_removed(tmp_path, name, wrong, right):
    only = member(tmp_path, 1, {name: wrong}, "pod")
    first, *_ = diagnose(all_down(start_of(only, fatal("no reason")), installed=(only,)))
    assert after_edits(tmp_path / "h1", first.remedy.edits).options[name] == right


@pytest.mark.parametrize(
    ("scheme", "suites", "fails"),
    [("https", STRONG, True), ("http", STRONG, False), ("https", f"{STRONG},{REQUIRED}", False)],
)
def test_only_a_client_port_with_tls_needs_the_suite_of_http2(scheme, suites, fails):
    unit = f"{START} --listen-client-urls={scheme}://10.0.0.1:2379 --cipher-suites={suites}\n"
    assert any("HTTP/2" in each.what for each in found_in(unit)) is fails


@pytest.mark.parametrize(
    ("name", "wrong", "line", "right"),
    [
        (
            "auto-compaction-retention",
            " 2h",
            fatal('error parsing CompactionRetention: " 2h"'),
            "2h",
        ),
        (
            "snapshot-count",
            "1e+06",
            'invalid value "1e+06" for flag -snapshot-count: parse error',
            "1000000",
        ),
    ],
)
def test_a_pod_gets_the_option_and_its_right_value(tmp_path, name, wrong, line, right):
    installed = replace(member(tmp_path, 2), options={"name": "m2", name: wrong}, files=())
    report = replace(CRASHED, log=Known(log_report([line])))
    first, *_ = diagnose(failing(report, installed=(installed,)))
    assert f"`{name}`" in str(first.remedy) and f"`{right}`" in str(first.remedy)


def test_the_error_of_a_start_script_is_explained():
    line = "Error: bad member ID arg"
    first, *_ = diagnose(failing(replace(CRASHED, log=Known(log_report([line])), last_line=line)))
    assert "`member_id`" in first.what
