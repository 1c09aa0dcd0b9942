"""Certificate files for clients: who may read them, and which authorities they contain, after
renewals and during a rotation of the CA."""

from __future__ import annotations

import errno
import json
import os
import shutil
import stat
import struct
from datetime import UTC, datetime, timedelta
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from etcdpilot.applying.certificate_issuing import make_missing
from etcdpilot.applying.client_files import clients_to_follow
from etcdpilot.applying.client_issuing import issue_client, renew_clients
from etcdpilot.applying.rotating import noted
from etcdpilot.cli.pki.rotate_ca import trust_line
from etcdpilot.files.atomic_writes import ACL, Owner, acl_of, find_owner
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.recorded_state import MOST_FORMER
from etcdpilot.model.state.rotation import RotationPhase
from etcdpilot.model.steps.certificate_steps import AdvanceCaRotation
from etcdpilot.model.steps.consumer_steps import RenewClients
from etcdpilot.observing.certificates.issued_client_files import look_at_client
from etcdpilot.observing.clock import SystemClock
from etcdpilot.observing.state_reading import remember
from etcdpilot.pki.certificate_parser import read_certificate
from etcdpilot.pki.client_options import ClientOptions
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.issued_certificates import issued_clients
from etcdpilot.state.records import Identity
from etcdpilot.workflows.pki.ca_rotation import trust_of_clients
from tests.support.accepted_certificates import CLIENT, PEER, old_authorities
from tests.support.states import writing
from tests.unit.clusters import cluster

NOW = datetime.now(UTC)
NOBODY = 65534
WANTED: ClusterSpec = cluster()
as_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files to another user")


@pytest.fixture
def state(tmp_path: Path) -> StateFolder:
    found = writing(tmp_path / "state")
    make_missing((CLIENT, PEER), WANTED, found, NOW)
    return found


def issue(state: StateFolder, directory: Path, common_name: str = "", **more: object) -> None:
    issue_client(WANTED, state, ClientOptions("patroni", common_name, directory, **more), NOW)  # type: ignore[arg-type]


def access(path: Path) -> tuple[int, int, int]:
    found = path.stat()
    return found.st_uid, found.st_gid, stat.S_IMODE(found.st_mode)


@as_root
def test_renewing_a_client_certificate_keeps_owner_and_mode_of_its_files(
    state: StateFolder, tmp_path: Path
):
    there = tmp_path / "patroni"
    issue(state, there)
    before = (there / "patroni.key").read_bytes()
    for path in there.iterdir():
        os.chown(path, NOBODY, NOBODY)
    (there / "patroni.key").chmod(0o640)
    issue(state, there)
    assert (there / "patroni.key").read_bytes() != before
    assert access(there / "patroni.key") == (NOBODY, NOBODY, 0o640)
    assert access(there / "patroni.crt") == access(there / "ca.crt") == (NOBODY, NOBODY, 0o644)


@pytest.mark.parametrize(("asked", "days"), [(None, 365), (timedelta(days=9), 9)])
async def test_a_new_ca_issues_client_certificates_with_the_lifetime_that_the_old_one_cut_short(
    state: StateFolder, tmp_path: Path, asked: timedelta | None, days: int
):
    old_authorities(state, hours=50 * 24)  # they expire in 20 days
    issue(state, tmp_path, lifetime=asked)
    for phase in (RotationPhase.TRUSTING, RotationPhase.ISSUING):
        noted(AdvanceCaRotation((CLIENT, PEER), phase), WANTED, state, NOW)
    recorded = remember(state, Identity("prod", "token", "c1", (), formed=True))
    context: Any = SimpleNamespace(
        state=state, wanted=WANTED, recorded=recorded, clock=SystemClock()
    )
    await renew_clients(RenewClients((("patroni", str(tmp_path)),)), context)
    renewed = read_certificate((tmp_path / "patroni.crt").read_bytes())
    assert round((renewed.not_after - NOW) / timedelta(days=1)) == days


@as_root
def test_a_new_client_certificate_can_be_given_to_the_user_of_its_program(
    state: StateFolder, tmp_path: Path
):
    there = tmp_path / "etc" / "patroni"
    issue(state, there, owner=Owner(NOBODY, NOBODY))
    assert access(there / "patroni.key") == (NOBODY, NOBODY, 0o600)
    assert access(there) == (NOBODY, NOBODY, 0o700)
    assert access(there.parent) == (0, 0, 0o755), (
        "another user could replace the directory by a link"
    )


@as_root
def test_a_renewal_follows_no_link_of_the_user_whose_files_it_writes(
    state: StateFolder, tmp_path: Path
):
    there, of_root = tmp_path / "home" / "etcd", tmp_path / "of-root"
    there.parent.mkdir()
    os.chown(there.parent, NOBODY, NOBODY)
    of_root.mkdir()
    issue(state, there, owner=Owner(NOBODY, NOBODY))
    there.rename(there.with_name("old"))
    there.symlink_to(of_root)
    os.chown(there, NOBODY, NOBODY, follow_symlinks=False)
    for owner in (None, Owner(NOBODY, NOBODY)):
        with pytest.raises(SpecError, match="Another user can change this link"):
            issue(state, there, force=True, owner=owner)
    noted(AdvanceCaRotation((CLIENT, PEER), RotationPhase.TRUSTING), WANTED, state, NOW)
    assert not list(of_root.iterdir())


@as_root
def test_a_renewed_key_belongs_to_the_recorded_user_if_others_can_replace_the_old_one(
    state: StateFolder, tmp_path: Path
):
    team = tmp_path / "team"
    team.mkdir()
    team.chmod(0o777)
    issue(state, team)
    (team / "patroni.key").unlink()
    (team / "patroni.key").touch(0o666)
    os.chown(team / "patroni.key", NOBODY, NOBODY)
    issue(state, team)
    assert access(team / "patroni.key") == (0, 0, 0o600)


def test_a_renewal_takes_no_user_name_from_the_certificate_of_another_client(
    state: StateFolder, tmp_path: Path
):
    issue(state, tmp_path, "reader")
    admin = ClientOptions("admin", "root", tmp_path / "admin")
    issue_client(WANTED, state, admin, NOW)
    (tmp_path / "patroni.crt").write_bytes((tmp_path / "admin" / "admin.crt").read_bytes())
    with pytest.raises(Refused, match="already"):
        issue(state, tmp_path)
    issue(state, tmp_path, force=True)
    assert read_certificate((tmp_path / "patroni.crt").read_bytes()).common_name == "patroni"


def test_a_client_certificate_can_be_issued_again_after_an_interruption(
    state: StateFolder, tmp_path: Path
):
    """The key is written first."""
    issue(state, tmp_path)
    (tmp_path / "patroni.crt").unlink()
    issue(state, tmp_path)
    assert (tmp_path / "patroni.crt").exists()


def test_a_renewed_key_never_becomes_readable_by_every_user(state: StateFolder, tmp_path: Path):
    issue(state, tmp_path)
    (tmp_path / "patroni.key").chmod(0o644)
    issue(state, tmp_path)
    assert access(tmp_path / "patroni.key")[2] == 0o640


def test_a_renewal_keeps_the_subject_unless_another_is_named(state: StateFolder, tmp_path: Path):
    issue(state, tmp_path, "writer", organisation=(("O", "shop"),))
    issue(state, tmp_path)
    assert read_certificate((tmp_path / "patroni.crt").read_bytes()).subject == (
        ("O", "shop"),
        ("CN", "writer"),
    )


def test_the_trusted_authorities_of_a_client_follow_every_phase_of_a_rotation(
    state: StateFolder, tmp_path: Path
):
    issue(state, tmp_path / "here")
    own = tmp_path / "here" / "ca.crt"
    for phase, authorities in (
        (RotationPhase.TRUSTING, 2),
        (RotationPhase.ISSUING, 2),
        (RotationPhase.RETIRING, 1),
    ):
        noted(AdvanceCaRotation((CLIENT, PEER), phase), WANTED, state, NOW)
        assert own.read_bytes() == state.client_ca.read_bytes()
        assert own.read_bytes().count(b"BEGIN CERTIFICATE") == authorities
    assert clients_to_follow(state) == ()


def test_a_ca_file_that_also_contains_other_authorities_is_not_overwritten(
    state: StateFolder, tmp_path: Path
):
    issue(state, tmp_path / "here")
    own = tmp_path / "here" / "ca.crt"
    other = writing(tmp_path / "other")
    make_missing((CLIENT, PEER), WANTED, other, NOW)
    mixed = own.read_bytes() + other.client_ca.read_bytes()
    own.write_bytes(mixed)
    noted(AdvanceCaRotation((CLIENT, PEER), RotationPhase.TRUSTING), WANTED, state, NOW)
    assert own.read_bytes() == mixed
    assert [client.name for client in clients_to_follow(state)] == ["patroni"]
    assert "Keep them" in trust_line(trust_of_clients(state)[0])
    own.write_bytes(other.client_ca.read_bytes() + state.client_ca.read_bytes())
    assert clients_to_follow(state) == ()


def test_an_owner_is_a_user_and_a_group_by_name_or_number():
    assert find_owner("root") == find_owner("0:root") == Owner(0, 0)
    for wrong in ("no-such-user", "root:no-such-group"):
        with pytest.raises(SpecError, match="There is no"):
            find_owner(wrong)


def test_a_pipe_instead_of_a_client_certificate_blocks_no_command(
    state: StateFolder, tmp_path: Path
):
    issue(state, tmp_path, "reader")
    for name in ("ca.crt", "patroni.crt"):
        (tmp_path / name).unlink()
        os.mkfifo(tmp_path / name)
    noted(AdvanceCaRotation((CLIENT, PEER), RotationPhase.TRUSTING), WANTED, state, NOW)
    assert [client.name for client in clients_to_follow(state)] == ["patroni"]
    with pytest.raises(Refused, match="already"):
        issue(state, tmp_path)


def test_a_renewal_that_could_not_write_its_files_succeeds_when_it_is_run_again(
    state: StateFolder, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    issue(state, tmp_path, "writer")

    def full_disk(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device", "patroni.key")

    for _ in range(2):
        with monkeypatch.context() as full, pytest.raises(SpecError, match="cannot be written"):
            full.setattr("etcdpilot.applying.client_issuing.write_files", full_disk)
            issue(state, tmp_path)
    issue(state, tmp_path)
    assert read_certificate((tmp_path / "patroni.crt").read_bytes()).common_name == "writer"


def test_every_copy_of_a_certificate_is_known_until_its_files_are_gone(
    state: StateFolder, tmp_path: Path
):
    """A program may have a copy on each of its hosts. All copies must be replaced for a new CA."""
    for name in ("second", "first", "second"):  # the newest one is last
        issue(state, tmp_path / name)
    places = [each.directory for each in issued_clients(state)]
    assert places == [str(tmp_path / "first"), str(tmp_path / "second")]
    shutil.rmtree(tmp_path / "first")
    issue(state, tmp_path / "third")
    places = [each.directory for each in issued_clients(state)]
    assert places == [str(tmp_path / "second"), str(tmp_path / "third")]


def test_of_many_undelivered_certificates_the_first_to_expire_stays_on_record(state, tmp_path):
    for days in range(1, MOST_FORMER + 5):
        issue(state, tmp_path, lifetime=timedelta(days=days))
    (client,) = issued_clients(state)
    assert len(client.former) == MOST_FORMER
    assert client.former[0].not_after <= NOW + timedelta(days=1)


def test_a_moved_certificate_is_watched_after_one_was_issued_elsewhere(state, tmp_path):
    issue(state, tmp_path / "first")
    (moved,) = issued_clients(state)
    shutil.rmtree(tmp_path / "first")
    issue(state, tmp_path / "second")
    assert [each.former for each in issued_clients(state)] == [(moved.newest,)]


def test_a_first_certificate_that_could_not_be_written_is_never_watched(state, tmp_path):
    (tmp_path / "ca.crt").mkdir()
    with pytest.raises(SpecError, match="cannot be written"):
        issue(state, tmp_path)
    assert not issued_clients(state)
    (tmp_path / "ca.crt").rmdir()
    issue(state, tmp_path)
    assert [each.former for each in issued_clients(state)] == [()]


def test_the_end_of_a_certificate_that_an_earlier_release_replaced_is_estimated(state, tmp_path):
    issue(state, tmp_path)
    file = state.root / "clients.json"
    (stored,) = json.loads(file.read_text())
    (state.root / "format.json").unlink()
    file.write_text(json.dumps([stored | {"replaces": "f1"}]))
    (former,) = look_at_client(*issued_clients(state), state).record.former
    assert former.is_estimate and (former.not_after - NOW).days == 121

    never_written = {"fingerprint": "f2", "replaces": stored["fingerprint"]}
    file.write_text(json.dumps([stored | never_written]))
    copies = look_at_client(*issued_clients(state), state).record.copies
    assert [each.fingerprint for each in copies] == [stored["fingerprint"]]


def test_a_key_for_a_group_stays_readable_where_others_could_replace_it(state, tmp_path):
    team = tmp_path / "team"
    issue(state, team, shares_key=True)
    team.chmod(0o777)
    issue(state, team)
    assert access(team / "patroni.key")[2] == 0o640


def test_a_renewed_key_keeps_its_acl(state, tmp_path):
    issue(state, tmp_path)
    entries = ((1, 6, -1), (2, 4, NOBODY), (4, 0, -1), (16, 4, -1), (32, 0, -1))  # u:nobody:r
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *each) for each in entries)
    try:
        os.setxattr(tmp_path / "patroni.key", ACL, acl)
    except AttributeError, OSError:
        pytest.skip("this file system has no POSIX ACLs")
    issue(state, tmp_path)
    assert acl_of(tmp_path / "patroni.key") == acl


@pytest.mark.parametrize(("of_folder", "of_key"), [(0o777, 0o640), (0o755, 0o644)])
def test_a_key_in_use_stays_if_its_reader_would_lose_access(state, tmp_path, of_folder, of_key):
    key = tmp_path / "patroni/patroni.key"
    issue(state, key.parent, in_place=True)
    before = key.read_bytes()
    key.parent.chmod(of_folder)
    key.chmod(of_key)
    with pytest.raises(SpecError, match="unable to read"):
        issue(state, key.parent)
    assert key.read_bytes() == before
    key.parent.chmod(0o755)
    key.chmod(0o640)
    issue(state, key.parent)
    assert key.read_bytes() != before and access(key)[2] == 0o640


@pytest.mark.parametrize("call", ["fchmod", "replace"])
@pytest.mark.parametrize("before_failure", [1, 2])
def test_a_renewal_that_fails_leaves_all_files(state, tmp_path, monkeypatch, call, before_failure):
    def failing(*arguments, **more):
        if next(calls) == before_failure:
            raise OSError(errno.ENOSPC, "No space left on device")
        return real(*arguments, **more)

    def files():
        return {path: (path.read_bytes(), access(path)) for path in folder.iterdir()}

    folder, calls, real = tmp_path / "patroni", count(), getattr(os, call)
    issue(state, folder, in_place=True)
    (folder / "patroni.key").chmod(0o640)
    before = files()
    monkeypatch.setattr(os, call, failing)
    with pytest.raises(SpecError, match="cannot be written"):
        issue(state, folder)
    assert files() == before


@pytest.mark.parametrize("link", [os.link, os.symlink])
def test_a_certificate_that_lives_on_behind_a_link_is_watched(state, tmp_path, link):
    issue(state, tmp_path, in_place=True)
    used = (tmp_path / "patroni.crt").rename(tmp_path / "used.crt")
    link(used, tmp_path / "patroni.crt")
    issue(state, tmp_path)
    (client,) = issued_clients(state)
    assert not client.in_place
    assert client.former[0].fingerprint == read_certificate(used.read_bytes()).fingerprint
