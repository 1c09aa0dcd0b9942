"""The files for Prometheus and Grafana, and the metrics of `monitor export`."""

from __future__ import annotations

import math
import os
import re
import shlex
from copy import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from prometheus_client import generate_latest

from etcdpilot.diagnosing import thresholds
from etcdpilot.diagnosing.database.forecast import forecast_from
from etcdpilot.diagnosing.rules import diagnosis_of
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.features.monitor import client_certificate
from etcdpilot.features.monitor.alert_rules import rules_document
from etcdpilot.features.monitor.collector import DataDifference, with_findings_of_hosts
from etcdpilot.features.monitor.dashboard import dashboard_document
from etcdpilot.features.monitor.exported_metrics import (
    ClusterLook,
    KnownBackups,
    KnownTimer,
    of_certificates,
)
from etcdpilot.features.monitor.exporter import Latest, targets_of_members
from etcdpilot.features.monitor.scrape_config import (
    ClientFiles,
    MonitoredCluster,
    Target,
    as_yaml,
    of_cluster_file,
    of_external_cluster,
    scrape_document,
)
from etcdpilot.model.codes.codes import EXPLANATIONS
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.answers import Alarm, AlarmType, HashOfKeys, Header, MemberEntry
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import PlannedStep
from etcdpilot.model.reports.certificate_rows import CertificateRow
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.selection import Selection
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.steps.steps import RestartMember
from etcdpilot.workflows.context.cluster import Cluster
from tests.support.grafana_schema import schema_problems
from tests.unit.clusters import cluster, member
from tests.unit.doctor_evidence import NOW, cluster_evidence, desired
from tests.unit.doctor_evidence import dead as dead_member
from tests.unit.doctor_evidence import member as healthy_member
from tests.unit.project.command_parser import problem

OURS = of_cluster_file(cluster(member(0), member(1), member(2)), Selection("/srv/prod.yaml"))
OTHERS = MonitoredCluster(
    "c1f0",
    (Target("default", "10.0.0.1:2379", False),),
    Selection(endpoints="http://10.0.0.1:2379"),
)
CLUSTERS = pytest.mark.parametrize("monitored", [OURS, OTHERS], ids=lambda each: each.name)


def alerts(monitored: MonitoredCluster, **options: bool) -> list[dict[str, Any]]:
    (group,) = rules_document(monitored, **options)["groups"]
    return [rule for rule in group["rules"] if "alert" in rule]


def exported(evidence: ClusterEvidence, **changes: Any) -> str:
    look = ClusterLook(diagnosis_of(evidence), (), None, None, math.inf)
    return text_of(replace(look, **changes))


def text_of(look: ClusterLook) -> str:
    return generate_latest(Latest(look).registry).decode()


# Addresses


def test_members_are_scraped_at_their_client_urls() -> None:
    assert OURS.targets[0] == Target("etcd-0", "10.0.0.11:2379", True)


def test_a_separate_url_for_metrics_is_preferred() -> None:
    options = (("listen-metrics-urls", "http://127.0.0.1:2381,http://0.0.0.0:2382"),)
    found = of_cluster_file(cluster(member(0, options=options)), Selection())
    assert found.targets == (Target("etcd-0", "10.0.0.11:2382", False),)


def test_a_metrics_url_on_loopback_is_not_used() -> None:
    options = (("listen-metrics-urls", "http://127.0.0.1:2381"),)
    found = of_cluster_file(cluster(member(0, options=options)), Selection())
    assert found.targets == (Target("etcd-0", "10.0.0.11:2379", True),)


def test_a_member_whose_address_is_not_known_yet_is_refused() -> None:
    unread = ("https://etcd-0.interface.invalid:2379",)
    wanted = cluster(member(0, interface="eth1", advertise_client_urls=unread))
    with pytest.raises(SpecError, match="address of etcd-0"):
        of_cluster_file(wanted, Selection())


def test_endpoints_that_belong_to_no_member_are_omitted() -> None:
    endpoints = {"m1": Endpoint("10.0.0.1", 2379, True), "http://x:1": Endpoint("x", 1, False)}
    found = of_external_cluster("c1", frozenset({"m1"}), endpoints, "")
    assert found.targets == (Target("m1", "10.0.0.1:2379", True),)


def test_prometheus_is_told_the_members_that_etcd_lists() -> None:
    def entry(number: int, name: str, *, is_learner: bool = False) -> MemberEntry:
        clients = (f"https://10.0.0.{number}:2379",) if name else ()
        return MemberEntry(number, name, (f"https://10.0.0.{number}:2380",), clients, is_learner)

    listed = (
        entry(11, "etcd-0"),
        entry(12, ""),  # a voter that has never started counts for the quorum
        entry(21, "of-a-colleague"),
        entry(22, "learner", is_learner=True),
        entry(23, "", is_learner=True),
        entry(24, "etcd-0", is_learner=True),
    )
    assert targets_of_members(listed, cluster(member(0), member(1), member(2))) == (
        Target("etcd-0", "10.0.0.11:2379", True),
        Target("etcd-1", "10.0.0.12:2379", True),
        Target("learner", "10.0.0.22:2379", True),
        Target("of-a-colleague", "10.0.0.21:2379", True),
    )


# The scrape configuration


def test_each_target_is_labelled_with_its_cluster_and_member() -> None:
    (members,) = scrape_document(OURS, ClientFiles("/ca", "/crt", "/key"))["scrape_configs"]
    assert members["tls_config"] == {"ca_file": "/ca", "cert_file": "/crt", "key_file": "/key"}
    assert members["static_configs"][2] == {
        "targets": ["10.0.0.13:2379"],
        "labels": {"cluster": "prod", "member": "etcd-2", "__scheme__": "https"},
    }


def test_with_the_exporter_the_configuration_names_no_member() -> None:
    members, exporter = scrape_document(OURS, ClientFiles(), "127.0.0.1:2378")["scrape_configs"]
    assert "static_configs" not in members
    assert members["http_sd_configs"][0]["url"] == "http://127.0.0.1:2378/targets?cluster=prod"
    assert exporter["static_configs"] == [{"targets": ["127.0.0.1:2378"]}]


def test_members_with_and_without_tls_can_be_in_one_job() -> None:
    mixed = MonitoredCluster("c", (Target("a", "a:1", True), Target("b", "b:1", False)))
    (members,) = scrape_document(mixed, ClientFiles())["scrape_configs"]
    schemes = [each["labels"].get("__scheme__") for each in members["static_configs"]]
    assert (members["scheme"], schemes) == ("http", ["https", "http"])


def test_the_certificate_for_prometheus_is_in_a_directory_that_it_can_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    chosen = Cluster(tmp_path / "cluster.yaml", cluster(member(0)), tmp_path / "state", ())
    monkeypatch.setattr(client_certificate, "PROMETHEUS_HOME", tmp_path)
    monkeypatch.setattr(client_certificate, "is_user", lambda name: True)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    assert client_certificate.usual_place(chosen, None) == (tmp_path / "etcd-prod", "prometheus")
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    assert client_certificate.usual_place(chosen, None) == (tmp_path / "state/prometheus", None)


@pytest.mark.parametrize(("has_user", "group"), [(True, "prometheus"), (False, "GROUP")])
def test_the_advice_to_move_the_certificate_also_renews_the_scrape_jobs(
    tmp_path, monkeypatch, has_user, group
):
    chosen = Cluster(tmp_path / "cluster.yaml", cluster(member(0)), tmp_path / "state", ())
    monkeypatch.setattr(client_certificate, "is_user", lambda name: has_user)
    files = ClientFiles(key=str(chosen.state / "prometheus/prometheus.key"))
    install, _, scrape = map(str, client_certificate.access_warning(chosen, files).commands)
    assert f" -g {group} " in install and scrape.endswith("> etcd-scrape.yml")


# Alerts


@CLUSTERS
def test_every_alert_names_a_command_that_exists(monitored: MonitoredCluster) -> None:
    for alert in alerts(monitored):
        command = alert["annotations"]["command"]
        if command != "{{ $labels.remedy }}":  # from `doctor`, see test_doctor
            assert command.startswith("etcdpilot "), alert["alert"]
            assert not problem(shlex.split(command)[1:]), command


@CLUSTERS
def test_every_alert_has_a_severity_and_the_name_of_the_cluster(
    monitored: MonitoredCluster,
) -> None:
    for alert in alerts(monitored):
        from_finding = "max by (cluster, member, code, title, severity" in alert["expr"]
        assert ("severity" in alert["labels"]) != from_finding, alert["alert"]
        assert alert["labels"]["cluster"] == monitored.name


def test_alerts_have_the_thresholds_of_doctor() -> None:
    texts = "\n".join(alert["expr"] for alert in alerts(OURS))
    for bound in (thresholds.SLOW_SYNC, thresholds.SLOW_COMMIT, thresholds.SLOW_ROUND_TRIP):
        assert f'le="{bound:g}"' in texts
    for number in (
        thresholds.RECOMMENDED_SYNC,
        thresholds.MANY_ELECTIONS,
        thresholds.QUOTA_WARNING,
        thresholds.QUOTA_ERROR,
        thresholds.FREE_BYTES,
        thresholds.MANY_PENDING,
    ):
        assert re.search(
            rf"[<>]=? {re.escape(f'{number:g}' if number < 1 else str(number))}\b", texts
        )


def test_without_the_exporter_no_rule_needs_its_metrics() -> None:
    names = {alert["alert"] for alert in alerts(OURS, export=False)}
    assert "EtcdNoFailureTolerance" in names and "EtcdAlarm" not in names
    panels = dashboard_document(OURS, export=False)["panels"]
    assert not any("etcdpilot_" in each["expr"] for panel in panels for each in panel["targets"])


def test_the_general_alert_excludes_only_existing_codes() -> None:
    told = next(alert["expr"] for alert in alerts(OURS) if alert["alert"] == "EtcdFinding")
    (left_out,) = re.findall(r'code!~"([^"]*)"', told)
    assert set(left_out.split("|")) <= set(EXPLANATIONS)


def test_the_written_files_begin_with_a_description() -> None:
    assert as_yaml({"groups": []}, "Alerts.\nMore.") == "# Alerts.\n# More.\ngroups: []\n"


# The dashboard


@CLUSTERS
def test_the_dashboard_matches_the_schema_of_grafana(monitored: MonitoredCluster) -> None:
    assert schema_problems(dashboard_document(monitored)) == []


def test_the_schema_of_grafana_detects_mistakes() -> None:
    document = dashboard_document(OURS)
    document["panels"][0]["gridPos"]["h"] = "4"
    document["panels"][1]["titel"] = ""
    assert len(schema_problems(document)) == 2


def test_panels_do_not_overlap() -> None:
    taken = [
        (x, y)
        for panel in dashboard_document(OURS)["panels"]
        for x in range(panel["gridPos"]["x"], panel["gridPos"]["x"] + panel["gridPos"]["w"])
        for y in range(panel["gridPos"]["y"], panel["gridPos"]["y"] + panel["gridPos"]["h"])
    ]
    assert len(taken) == len(set(taken)) and max(x for x, _ in taken) < 24


# Exported metrics


def test_only_a_cluster_with_a_timer_has_its_deadline() -> None:
    assert "etcdpilot_timer" not in exported(cluster_evidence())
    text = exported(cluster_evidence(), timer=KnownTimer(None, NOW))
    assert 'etcdpilot_timer_run_timestamp_seconds{cluster="c1"} 0.0' in text
    assert 'etcdpilot_timer_deadline_timestamp_seconds{cluster="c1"} 1.7975088e+09' in text


def test_a_healthy_cluster_is_exported_without_alarms() -> None:
    text = exported(cluster_evidence(), equal=True, backups=KnownBackups(NOW, None))
    assert 'etcdpilot_failures_tolerated{cluster="c1"} 1.0' in text
    assert 'etcdpilot_alarms{cluster="c1",type="NOSPACE"} 0.0' in text
    assert 'etcdpilot_data_equal{cluster="c1"} 1.0' in text
    assert 'etcdpilot_backup_timestamp_seconds{cluster="c1"} 1.7975088e+09' in text
    assert 'etcdpilot_restore_test_timestamp_seconds{cluster="c1"} 0.0' in text


def test_an_alarm_and_its_remedy_are_exported() -> None:
    text = exported(cluster_evidence(alarms=Known((Alarm(2, AlarmType.NOSPACE),))))
    assert 'etcdpilot_alarms{cluster="c1",type="NOSPACE"} 1.0' in text
    assert 'code="DATA-005",member="m2"' in text
    assert "allow writes again: etcdpilot repair" in text


def test_a_finding_has_the_title_of_its_code() -> None:
    assert 'title="A member is down or unreachable"' in exported(cluster_evidence(dead_member(2)))


def test_unknown_values_are_not_exported() -> None:
    text = exported(cluster_evidence())
    for name in ("data_equal", "backup_timestamp", "configuration_steps"):
        assert f"\netcdpilot_{name}" not in text


def test_an_interrupted_change_is_exported() -> None:
    text = exported(cluster_evidence(**desired(interrupted="restart m2")))
    assert 'etcdpilot_change_unfinished{cluster="c1"} 1.0' in text


# Repeated checks


def test_findings_about_hosts_are_kept_until_the_hosts_are_checked_again() -> None:
    step = PlannedStep(RestartMember("m2", "it was requested"), Membership(), Membership())
    full = diagnosis_of(
        cluster_evidence(**desired(plan={"steps": (step,)}, interrupted="restart m2"))
    )
    found = with_findings_of_hosts(diagnosis_of(cluster_evidence(dead_member(3))), full)
    assert [each.rule for each in found.findings] == ["CLU-004", "TOOL-001"]


def test_a_member_that_is_up_again_is_no_longer_reported_as_down() -> None:
    full = diagnosis_of(cluster_evidence(dead_member(2)))
    assert "CLU-004" in {each.rule for each in full.findings}
    assert with_findings_of_hosts(diagnosis_of(cluster_evidence()), full).findings == ()


def different(number: int) -> Any:
    found = HashOfKeys(Header(0xC1, number, 5000, 3), 0xBAD, 5000, 4000)
    return healthy_member(number, hash=Known(found))


def test_differing_data_is_reported_until_the_data_is_compared_again() -> None:
    large = cluster_evidence(
        *(healthy_member(each, hash=Unknown("it is large")) for each in (1, 2, 3))
    )
    found = DataDifference().after(diagnosis_of(cluster_evidence(different(3))))
    assert found.equal is False
    later = found.after(diagnosis_of(large))
    assert "DATA-002" in {each.rule for each in later.added_to(diagnosis_of(large)).findings}
    others = (healthy_member(each, hash=Unknown("it did not answer in time")) for each in (1, 2))
    assert later.after(diagnosis_of(cluster_evidence(*others))).equal is False
    assert later.after(diagnosis_of(cluster_evidence())).equal is True


# Growth


def test_a_steadily_growing_database_gets_a_forecast() -> None:
    hour = timedelta(hours=1).total_seconds()
    sizes = [(number * hour, number * 100) for number in range(25)]
    found = forecast_from(sizes, 2400 + 4800)
    assert (found.growth, found.period, found.days) == pytest.approx((100 / hour, 24 * hour, 2))
    assert forecast_from(sizes, -1).days == math.inf  # the quota is switched off


def steady(seconds, rate=100):
    """A size every five seconds, until the time 0."""
    return [(at, 10**8 + rate * at) for at in range(-seconds, 1, 5)]


def test_a_database_that_does_not_grow_is_never_full() -> None:
    found = forecast_from(steady(3600, rate=0), 10**9)
    assert (found.days, found.time_left) == (math.inf, "") and "did not grow" in found.trend


@pytest.mark.parametrize(
    "sizes", [[], steady(300), [(-3600, 1), (0, 2)], [(-86400, 1), *steady(60)]]
)
def test_too_little_data_gives_no_forecast(sizes) -> None:
    assert forecast_from(sizes, 10**9) is None


@pytest.mark.parametrize("age", [1300, 3600, 86400])
def test_one_small_early_backup_does_not_bend_the_forecast(age) -> None:
    assert forecast_from([(-age, 20_000), *steady(1200)], 10**9).growth == pytest.approx(100)


def test_a_quiet_quarter_of_an_hour_does_not_outvote_a_week_of_backups() -> None:
    backups = [(-86400 * day, 10**8 - 864_000 * day) for day in range(7, 0, -1)]
    assert forecast_from([*backups, *steady(900, rate=0)], 10**9).growth == pytest.approx(10)


def test_the_metric_of_a_client_has_the_date_of_its_undelivered_former_certificate() -> None:
    ends = [datetime(year, 1, 1, tzinfo=UTC) for year in (2031, 2030, 2032)]
    rows = [CertificateRow("issued", "/a/web.crt", "client web", "", None, end) for end in ends]
    (family,) = of_certificates(Mock(certificates=rows))
    assert [sample.value for sample in family.samples] == [min(ends).timestamp()]
