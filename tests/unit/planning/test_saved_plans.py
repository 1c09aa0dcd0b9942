"""A plan is saved without its secrets and read back; differences from it are reported."""

from __future__ import annotations

import json
from copy import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, get_args

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from etcdpilot.clusterfile.load import load
from etcdpilot.model.errors import StalePlanError
from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.model.plans.plans import FileChange, Plan, Refusal
from etcdpilot.model.plans.saved_plans import (
    first_difference,
    plan_from_document,
    plan_to_document,
    without_secrets,
)
from etcdpilot.model.spec.certificates import CertificateSpec
from etcdpilot.model.spec.host_files import (
    AuthorityBundle,
    FileSpec,
    LeafCertificate,
    LeafKey,
    Text,
)
from etcdpilot.model.spec.revocations import RevocationList, RevokedSerial
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.certificate_steps import RevokeCertificates
from etcdpilot.model.steps.consumer_steps import RestartConsumer, RestartPatroni, UpdateConsumer
from etcdpilot.model.steps.steps import (
    InstallBinaries,
    RestartMember,
    StartMembers,
    Step,
    WriteFiles,
)
from etcdpilot.planning.checks import proof
from etcdpilot.workflows.plan_files import digests_of_files, require_same_files
from lab.support.extent import examples

LEAF = CertificateSpec.of_client("root", authority="client-ca", lifetime=timedelta(days=365))
FILES = (
    FileSpec("/etc/etcd/tls/server.crt", 0o644, "etcd", LeafCertificate(LEAF)),
    FileSpec("/etc/etcd/tls/server.key", 0o600, "etcd", LeafKey("/etc/etcd/tls/server.crt")),
    FileSpec("/etc/etcd/tls/ca.crt", 0o644, "etcd", AuthorityBundle(("client-ca",))),
    FileSpec("/etc/etcd/etcd.env", 0o600, "root", Text("ETCD_INITIAL_CLUSTER_TOKEN=hush\n")),
    FileSpec("/etc/systemd/system/etcd.service", 0o644, "root", Text("[Service]\n")),
)
STATES = Membership.of(a=MemberState.VOTING, b=MemberState.DOWN, c=MemberState.VOTING)


def plan_of(*steps: Step) -> Plan:
    planned = tuple(proof.planned_steps(steps, STATES))
    return Plan(
        "prod",
        STATES,
        planned,
        (Refusal("no", "because", "do", "REF-016"),),
        ("beware",),
        (FileChange("a", "/x", "new"),),
    )


WHOLE = plan_of(
    InstallBinaries(("a",), "3.5.30"), WriteFiles((("a", FILES),), "why"), RestartMember("a", "why")
)


def test_a_saved_plan_is_read_back_without_its_secrets() -> None:
    text = json.dumps(plan_to_document(WHOLE))
    assert "hush" not in text
    assert plan_from_document(json.loads(text)) == without_secrets(WHOLE)
    assert first_difference(plan_from_document(json.loads(text)), WHOLE) == ""


@pytest.mark.parametrize(("code", "invariant"), [("I2", "I2"), ("REF-016", "")])
def test_a_refusal_that_was_saved_without_a_code_is_read(code: str, invariant: str) -> None:
    plan = replace(WHOLE, refusals=(Refusal("no", "because", "do", code),))
    document = plan_to_document(plan)
    (stored,) = document["plan"]["refusals"]
    assert stored.pop("code") == code
    assert stored["invariant"] == invariant
    (read,) = plan_from_document(document).refusals
    assert (read.what, read.code) == ("no", invariant or "TOOL-003")


def values(kind: type) -> st.SearchStrategy[Any]:
    """Any value of the type. Files are taken from FILES, because random values rarely make a valid
    certificate."""
    files = st.lists(st.sampled_from(FILES)).map(tuple)
    if kind is UpdateConsumer:
        return st.builds(kind, files=files)
    if kind is RevokeCertificates:
        entries = st.builds(RevokedSerial, since=st.datetimes(timezones=st.just(UTC)))
        return st.builds(kind, revoked=st.builds(RevocationList, st.lists(entries).map(tuple)))
    if kind is RestartConsumer:
        return st.builds(kind, update=values(UpdateConsumer))
    if kind is RestartPatroni:
        return st.builds(kind, updates=st.tuples(values(UpdateConsumer)))
    if kind is not WriteFiles:
        return st.from_type(kind)
    return st.builds(WriteFiles, st.lists(st.tuples(st.text(), files)).map(tuple), st.text())


@pytest.mark.parametrize("kind", get_args(Step), ids=lambda kind: kind.__name__)
def test_every_kind_of_step_can_be_saved_and_read(kind: type) -> None:
    @settings(max_examples=examples(20))
    @given(values(kind))
    def comes_back(step: object) -> None:
        assert from_json(Step, json.loads(json.dumps(to_json(step))), has_durations=True) == step

    comes_back()


def test_a_saved_plan_differs_if_only_its_secrets_differ() -> None:
    other = replace(FILES[3], content=Text("ETCD_INITIAL_CLUSTER_TOKEN=other\n"))
    saved = plan_from_document(plan_to_document(plan_of(WriteFiles((("a", FILES),), "why"))))
    assert "the contents of step 1 have changed" in first_difference(
        saved, plan_of(WriteFiles((("a", (*FILES[:3], other, FILES[4])),), "why"))
    )


@pytest.mark.parametrize(
    ("now", "said"),
    [
        (replace(WHOLE, cluster="dev"), "the name of the cluster has changed from prod to dev"),
        (replace(WHOLE, start=Membership()), "the members have changed from"),
        (replace(WHOLE, steps=WHOLE.steps[:-1]), "it had 3 steps, and now there are 2"),
        (replace(WHOLE, changes=()), "files on the hosts have changed"),
        (replace(WHOLE, refusals=()), "the reasons why it cannot be carried out have changed"),
        (
            plan_of(StartMembers(("b",))),
            "step 1 was: install etcd 3.5.30 on a; now it would be: start b",
        ),
    ],
)
def test_the_difference_from_a_saved_plan_is_reported(now: Plan, said: str) -> None:
    assert said in first_difference(without_secrets(WHOLE), now)


@pytest.mark.parametrize(
    "document",
    [
        None,
        [],
        {"format": "etcdpilot plan", "version": 2, "plan": {}},
        {"format": "etcdpilot plan", "version": 1},
        {"format": "etcdpilot plan", "version": 1, "plan": {"is": "Plan"}},
        {"format": "other", "version": 1, "plan": plan_to_document(WHOLE)["plan"]},
    ],
)
def test_an_invalid_plan_file_is_refused(document: object) -> None:
    with pytest.raises(ValueError):
        plan_from_document(document)


@pytest.mark.parametrize(
    "change",
    [
        lambda plan: plan["steps"][0]["step"].update({"is": "FileObservation"}),
        lambda plan: plan["steps"][0]["step"].update({"is": "DeleteEverything"}),
        lambda plan: plan["steps"][0]["step"].update({"more": 1}),
        lambda plan: plan["steps"][0]["step"].update({"members": "a"}),
        lambda plan: plan["start"].update({"states": [["a", "dancing"]]}),
        lambda plan: plan["start"].update({"states": [["a"]]}),
    ],
)
def test_a_plan_file_with_unexpected_content_is_refused(change: Any) -> None:
    document = plan_to_document(WHOLE)
    change(document["plan"])
    with pytest.raises(ValueError):
        plan_from_document(document)


RENEWAL = "replaces the present certificate"


@pytest.mark.parametrize(
    ("then", "now", "same"),
    [
        ("changed", "changed, was 0644 root", False),
        ("was 0644 etcd, becomes 0600 root", "was 0666 etcd, becomes 0600 root", False),
        ("replaced", "new", False),
        ("changed: /a.crt", "changed: /b.crt", False),
        (
            f"{RENEWAL}, because it expires in 9 days",
            f"{RENEWAL}, because it expires in 8 days",
            True,
        ),
        (f"{RENEWAL}, because it expires in 9 days", "new", False),
    ],
)
def test_the_reason_for_a_new_file_may_differ_but_not_what_happens_to_it(then, now, same):
    saved, new = (
        Plan("prod", Membership.from_states({}), (), changes=(FileChange("a", "/f", what),))
        for what in (then, now)
    )
    assert (first_difference(saved, new) == "") == same


def test_bytes_cannot_be_saved_in_a_plan() -> None:
    with pytest.raises(TypeError):
        to_json((b"secret",))


def test_times_and_durations_are_read_back_unchanged() -> None:
    now = datetime.now(UTC)
    assert from_json(datetime, to_json(now)) == now
    assert from_json(timedelta, to_json(timedelta(days=3.5)), has_durations=True) == timedelta(
        days=3.5
    )


def test_a_saved_plan_is_outdated_once_a_file_it_uses_has_changed(tmp_path: Path) -> None:
    """For example the template of a program: etcdpilot writes its text on a host as root."""
    programs, template = tmp_path / "bin", tmp_path / "billing.tmpl"
    programs.mkdir()
    (programs / "etcd").write_text("1")
    template.write_text("1")
    file = tmp_path / "cluster.yaml"
    file.write_text(
        f"name: prod\netcd: {{version: 3.5.37, source: {{directory: {programs}}}}}\n"
        "members: [{name: a, host: 10.0.0.1}]\nconsumers:\n"
        f"  - {{program: other, name: billing, unit: billing, file: /etc/billing, template: {template}}}\n"
    )
    wanted = load(file.read_text()).spec
    before = digests_of_files(file, wanted)
    require_same_files(before, digests_of_files(file, wanted))
    for path, title in (
        (file, "the cluster file"),
        (template, "the template of billing"),
        (programs / "etcd", "the program etcd"),
    ):
        text = path.read_text()
        path.write_text(f"{text}#")
        with pytest.raises(StalePlanError, match=title):
            require_same_files(before, digests_of_files(file, wanted))
        path.write_text(text)


def test_a_saved_plan_is_outdated_once_the_checksums_of_its_archive_have_changed(
    tmp_path: Path,
) -> None:
    file, sums = tmp_path / "cluster.yaml", tmp_path / "SHA256SUMS"
    file.write_text(
        "name: prod\netcd: {version: 3.5.37, source: {archive: "
        f"'{tmp_path}/etcd-v{{version}}-linux-{{arch}}.tar.gz', sha256: published}}}}\nmembers: [{{name: a, host: 10.0.0.1}}]\n"
    )
    sums.write_text("1")
    wanted = load(file.read_text()).spec
    before = digests_of_files(file, wanted)
    require_same_files(before, digests_of_files(file, wanted))
    sums.write_text("2")
    with pytest.raises(StalePlanError, match="checksum of etcd's archive"):
        require_same_files(before, digests_of_files(file, wanted))
