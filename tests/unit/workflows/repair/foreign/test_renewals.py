"""What a renewal in place signs, and when it must not sign or restart."""

from copy import replace
from datetime import UTC, datetime, timedelta
from unittest.mock import AsyncMock, Mock

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256

from etcdpilot.applying import correcting_members
from etcdpilot.diagnosing.wording.option_edits import target_of
from etcdpilot.hosts.foreign.foreign_member import ForeignMember
from etcdpilot.model.advice import Remedy
from etcdpilot.model.corrections import MemberCorrection
from etcdpilot.model.edits import CertificateEdit
from etcdpilot.model.errors import ClusterFailed, Refused
from etcdpilot.model.next_step import Means, Repair
from etcdpilot.model.steps.correction_steps import CorrectMembers
from etcdpilot.observing.starts import failed_starts
from etcdpilot.pki.certificate_parser import pem, read_certificate
from etcdpilot.workflows.members import correction_plans
from etcdpilot.workflows.repair.foreign.foreign_certificates import renewal_of
from etcdpilot.workflows.repair.foreign.foreign_members import ForeignMembers
from etcdpilot.workflows.repair.repair_interface import Attempts
from lab.generators.broken.certificates import CA, ca_pem, key_of, key_pem, leaf_pem
from tests.support.redating import redated
from tests.unit.diagnosing.installed_files import install
from tests.unit.diagnosing.sound_members import member
from tests.unit.planning.checks.inputs import inputs
from tests.unit.start_evidence import one_down, seen
from tests.unit.workflows.repair.broken_clusters import (
    cluster_of,
    diagnosed,
    fault,
    installed,
)

EXPIRED_CA = redated(ca_pem().encode(), key_pem(CA).encode(), -1).decode()


def leaf(days):
    return leaf_pem("m1", ("10.0.0.11",), days=(-365, days))


def with_files(folder, authority, certificate):
    member(folder, 1, {"trusted-ca-file": "/pki/ca.crt"})
    files = {"ca.crt": authority, "ca.key": key_pem(CA), "m1.crt": certificate}
    files["m1.key"] = key_pem("m1")
    return install(folder / "h1", {f"/pki/{name}": text for name, text in files.items()})


def edits_for(*members):
    now = datetime.now(UTC)
    renewal = renewal_of(members, now, "", uses_found_keys=True)
    return renewal.edits(now) if renewal.is_possible else []


@pytest.mark.parametrize(
    ("authority", "days", "paths"),
    [
        (EXPIRED_CA, 700, ["/pki/ca.crt"]),
        (EXPIRED_CA, 1, ["/pki/ca.crt", "/pki/m1.crt"]),
        (ca_pem(), 1, []),
        (EXPIRED_CA + ca_pem(), -1, ["/pki/m1.crt"]),
    ],
    ids=["the CA", "a leaf ends soon after it", "nothing has expired", "a CA and its successor"],
)
def test_a_renewal_covers_what_has_expired_or_is_about_to(tmp_path, authority, days, paths):
    assert [each.path for each in edits_for(with_files(tmp_path, authority, leaf(days)))] == paths


def test_a_ca_that_is_signed_again_begins_before_its_leaves(tmp_path):
    (edit,) = edits_for(with_files(tmp_path, EXPIRED_CA, leaf(700)))
    old, new = (read_certificate(each.encode()) for each in (edit.before, edit.after))
    assert new.not_before == old.not_before


def test_each_member_that_shares_the_file_of_a_ca_gets_its_edit(tmp_path):
    first = with_files(tmp_path, EXPIRED_CA, leaf(700))
    members = (first, replace(first, where="etcd-b.service"))
    assert [each.target for each in edits_for(*members)] == list(map(target_of, members))


def test_a_leaf_keeps_a_subject_without_common_name_and_its_uris(tmp_path):
    old = x509.load_pem_x509_certificate(leaf(-1).encode())
    subject = x509.Name.from_rfc4514_string("O=patroni,L=Oslo,C=NO")
    dates = old.not_valid_before_utc, old.not_valid_after_utc
    builder = x509.CertificateBuilder(old.issuer, subject, old.public_key(), 1)
    builder = builder.not_valid_before(dates[0]).not_valid_after(dates[1])
    names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier("spiffe://db/etcd")])
    expired = pem(builder.add_extension(names, critical=False).sign(key_of(CA), SHA256()))
    (edit,) = edits_for(with_files(tmp_path, ca_pem(), expired.decode()))
    before, after = read_certificate(expired), read_certificate(edit.after.encode())
    assert (after.subject, after.other_names) == (before.subject, before.other_names)


@pytest.mark.parametrize(("hours", "is_refused"), [(-1, True), (0, False), (2, False), (48, True)])
async def test_nothing_is_signed_by_a_clock_that_a_host_contradicts(hours, is_refused):
    clock = datetime.now(UTC) + timedelta(hours=hours)
    evidence = one_down(seen(2), installed=(installed(2, output=b"%d\n" % clock.timestamp()),))
    platform = ForeignMembers(cluster_of(evidence), diagnosed(evidence, fault()), Attempts())
    trial = platform.would_help(Repair(fault(), Remedy(), means=Means.RENEWAL))
    if is_refused:
        with pytest.raises(Refused, match="The clock of m2's host"):
            await trial
    else:
        assert await trial


@pytest.mark.parametrize(("option", "obstacles"), [("fast-reads", 1), ("enable-v2", 0)])
async def test_the_next_start_is_checked_although_the_expired_ca_locks_us_out(
    tmp_path, monkeypatch, option, obstacles
):
    """Its release is unknown, so a flag that only some releases refuse is no obstacle."""
    running = member(tmp_path, 1, {option: "true"}, "flags")
    monkeypatch.setattr(ForeignMember, "process", AsyncMock(return_value="7"))
    monkeypatch.setattr(correction_plans, "examine", AsyncMock(return_value=seen(1)))
    monkeypatch.setattr(correction_plans, "obstacles_on_host", AsyncMock(return_value=[]))
    edit = CertificateEdit(target_of(running), "/pki/ca.crt", "old", "new", is_authority=True)
    context = Mock(installed=(running,), done=(), connection=Mock(endpoints={}))
    unanswered = inputs(states="ddd", answers=[None] * 3)
    facts = await correction_plans.describe(running, [edit], unanswered, {}, context)
    assert not facts.correction.was_working and len(facts.obstacles) == obstacles


@pytest.mark.parametrize(
    ("processes", "looks"), [("777", 2), ("78", None)], ids=["it comes back", "it crashes"]
)
async def test_a_rolling_restart_goes_on_only_when_the_member_serves(monkeypatch, processes, looks):
    serving = seen(1, '{"level":"info","msg":"ready to serve client requests"}')
    examine = AsyncMock(side_effect=[seen(1), serving])
    monkeypatch.setattr(failed_starts, "examine", examine)
    monkeypatch.setattr(correcting_members, "restart", AsyncMock(return_value=""))
    running = AsyncMock(installed=installed(1), process=AsyncMock(side_effect=processes))
    monkeypatch.setattr(correcting_members, "member_of", lambda *_: running)
    target = target_of(running.installed)
    edit = CertificateEdit(target, "/pki/ca.crt", "old", "new", is_authority=True)
    correction = MemberCorrection(target, (edit,), "now", "/data", "/wal", "m1")
    context = Mock(
        clock=Mock(monotonic=lambda: 0, sleep=AsyncMock()), uncorrected={"m1": correction}
    )
    step = CorrectMembers(("m1",), (correction,), is_rolling=True)
    if looks is None:
        with pytest.raises(ClusterFailed, match="Could not start"):
            await correcting_members.restart_or_roll_back(step, context)
    else:
        await correcting_members.restart_or_roll_back(step, context)
        assert examine.await_count == looks
