"""A store that fails or lies, and commands that meet in it."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from copy import replace
from pathlib import Path

import pytest

from etcdpilot.libs.envelope.age_keys import identities_in
from etcdpilot.libs.envelope.sealed_streams import sealed, unsealed
from etcdpilot.model.errors import Busy, LockLost
from etcdpilot.model.store_errors import StateUnavailable, StoreSilent
from etcdpilot.state import lease
from etcdpilot.state.record_types import file_record
from etcdpilot.state.records import JOURNAL, SIZES
from etcdpilot.state.shared_document import SharedDocument, seal_document
from etcdpilot.state.shelf import DirectoryShelf
from lab.support.local.s3_server import KEY, SECRET, s3_server
from tests.local.backup_stores.saving import needs_s3
from tests.local.cloud_mocks import CloudMock, cloud_mock
from tests.local.shared_state.machines import CA_KEY, Machine, team_in

pytestmark = pytest.mark.local
PASSWORD = "passwords/web"


def credentials_in(folder: Path, text: str) -> str:
    (folder / "credentials").write_text(text)
    (folder / "credentials").chmod(0o600)
    return str(folder / "credentials")


def section_for(mock: CloudMock, folder: Path) -> dict[str, str]:
    file = credentials_in(folder, mock.credentials)
    return {"store": mock.url, "endpoint": mock.endpoint, "credentials_file": file}


@pytest.fixture(params=["directory", pytest.param("s3", marks=needs_s3), "gs", "az"])
def team(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[Machine, Machine]]:
    if request.param == "directory":
        yield team_in(tmp_path)
    elif request.param == "s3":
        (tmp_path / "s3").mkdir()
        login = f"[default]\naws_access_key_id = {KEY}\naws_secret_access_key = {SECRET}\n"
        with s3_server(tmp_path / "s3") as server:
            server.make_bucket("team")
            place = {"store": "s3://team/state", "endpoint": server.endpoint}
            yield team_in(tmp_path, **place, credentials_file=credentials_in(tmp_path, login))
    else:
        with cloud_mock(request.param) as mock:
            yield team_in(tmp_path, **section_for(mock, tmp_path))


def test_commands_take_turns_and_no_write_is_lost(team: tuple[Machine, Machine]) -> None:
    first, second = team
    with first.locked("upgrade") as state:
        with pytest.raises(Busy, match="upgrade"), second.locked():
            pass
        holder = second.store().holder()
        assert holder is not None and holder.command == "upgrade"

        def note(number: int) -> None:
            second.state().amend(SIZES, lambda before: (*before, (0.0, number)))

        note(0)
        with ThreadPoolExecutor(1) as timer:
            noting = timer.submit(lambda: [note(number) for number in range(1, 8)])
            for number in range(8):
                state.append(JOURNAL, b"step %d\n" % number)
            noting.result()
    assert [size for _, size in second.state().read(SIZES)] == list(range(8))
    assert (second.read(JOURNAL.name) or b"").splitlines()[1:] == [b"step %d" % x for x in range(8)]

    # A holder that was suspended for so long that another has taken its lock and written.
    with first.locked() as state:
        state.store.vault.shelf.discard("lock.json")
        second.write(PASSWORD, b"of the second\n")
        with pytest.raises(LockLost):
            state.write(file_record(PASSWORD), b"of the first\n")
    assert first.read(PASSWORD) == b"of the second\n"


@pytest.mark.parametrize("conditions", ["ignored", "refused"])
def test_a_store_without_conditional_writes_is_not_used(tmp_path: Path, conditions: str) -> None:
    with cloud_mock("s3") as mock:
        mock.conditions = conditions
        machine = Machine(tmp_path / "first")
        machine.build()
        machine.edit(**section_for(mock, tmp_path), encrypt_to=[machine.public])
        assert machine.run("state", "share", "--yes", code=None).code in (3, 5)
        assert not any(name.endswith(".age") for name in mock.files)
    assert "signed-by" not in machine.file.read_text()
    assert (machine.root / "authorities/ca.key").read_bytes() == CA_KEY


def test_a_write_whose_answer_is_lost_is_made_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = team_in(tmp_path)
    real, lost = DirectoryShelf.swap, [True, False, True]

    def swap(shelf: DirectoryShelf, name: str, content: bytes, tag: str | None) -> str:
        new = real(shelf, name, content, tag)
        if name == "state.age" and lost and lost.pop():
            raise StoreSilent("store", "The connection broke.")
        return new

    monkeypatch.setattr(DirectoryShelf, "swap", swap)
    with first.locked() as state:
        for line in (b"a\n", b"b\n", b"c\n"):
            state.append(JOURNAL, line)
    assert not lost and (second.read(JOURNAL.name) or b"").splitlines()[1:] == [b"a", b"b", b"c"]


def test_a_change_stops_when_the_store_is_gone_and_notes_still_work(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = team_in(tmp_path)
    monkeypatch.setattr(lease.LeaseClock, "sleep", lambda *_: None)
    with first.locked() as state:
        state.write(file_record(PASSWORD), b"written\n")
        (tmp_path / "store").rename(tmp_path / "away")
        with pytest.raises(StateUnavailable, match="has stopped"):
            state.write(file_record(PASSWORD), b"not written\n")
    first.state().note(SIZES, ((0.0, 1),))
    assert first.state().read(SIZES) == ((0.0, 1),)
    assert "last copy on this machine" in first.run("journal").err
    assert "There is no directory" in first.run("apply", "--yes", code=3).err
    assert "There is no directory" in second.run("journal", code=3).err
    (tmp_path / "away").rename(tmp_path / "store")
    first.write("revision.json", b"1")  # it takes the lock that it has left at once
    assert second.read(PASSWORD) == b"written\n"


def forged(first: Machine, *, claims_signer: bool) -> bytes:
    """What somebody can make from the public keys in the cluster file."""
    real = first.store().sight().stored
    assert real is not None
    own = SharedDocument("prod", real.recipients, versions=real.versions).with_new_signer()
    signers = (*(real.signers if claims_signer else ()), *own.signers)
    return seal_document(replace(own, signers=signers, contents={"authorities/ca.key": b"forged"}))


def changed(first: Machine, content: bytes) -> bytes:
    body = json.loads(unsealed(content, identities_in(first.key.read_text()), 1 << 20))
    body["records"]["authorities/ca.key"] = "AAAA"
    return sealed(json.dumps(body).encode(), body["about"]["recipients"])


def sealing(plain: bytes) -> Callable[[Machine, bytes], bytes]:
    return lambda first, _: sealed(plain, first.store().vault.settings.encrypt_to)


FAULTS: dict[str, tuple[Callable[[Machine, bytes], bytes], str]] = {
    "empty": (lambda *_: b"", "is damaged"),
    "cut off": (lambda _, content: content[:-40], "is damaged"),
    "a list": (sealing(b"[]"), "is damaged"),
    "nested": (sealing(b"[" * 100_000), "is damaged"),
    "changed": (changed, "changed after it was signed"),
    "forged": (lambda first, _: forged(first, claims_signer=False), "not signed by the key"),
    "not endorsed": (
        lambda first, _: forged(first, claims_signer=True),
        "changed after it was signed",
    ),
    "rolled back": (
        lambda first, _: min((first.folder.path.parent / "store").rglob("0*.age")).read_bytes(),
        "rolled back",
    ),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_a_wrong_state_is_refused_also_by_a_fresh_clone_and_the_advice_repairs_it(
    tmp_path: Path, fault: str
) -> None:
    first, second = team_in(tmp_path)
    first.write(PASSWORD, b"newer\n")
    file, (cause, words) = tmp_path / "store/prod.state/state.age", FAULTS[fault]
    file.write_bytes(cause(first, file.read_bytes()))
    for refused in (first.run("apply", "--yes", code=3), second.run("plan", code=3)):
        assert words in refused.err and "etcdpilot state revert" in refused.err
    assert first.store().read(PASSWORD) == b"newer\n"
    second.run("state", "revert", "--yes")
    assert (first.read(PASSWORD), first.read("authorities/ca.key")) == (b"newer\n", CA_KEY)


@pytest.mark.parametrize("keeps_own", [True, False])
def test_a_machine_notices_a_whole_store_that_was_rolled_back_and_written_again(
    tmp_path: Path, keeps_own: bool
) -> None:
    first, second = team_in(tmp_path)
    shutil.copytree(tmp_path / "store", tmp_path / "earlier")
    first.write(PASSWORD, b"of the first\n")
    shutil.rmtree(tmp_path / "store")
    (tmp_path / "earlier").rename(tmp_path / "store")
    second.write("revision.json", b"1")
    second.write(PASSWORD, b"of the second\n")

    said = first.run("apply", "--yes", code=3).err
    assert "rolled back" in said
    if keeps_own:
        first.run("state", "revert", "--yes")
    else:
        moving = next(line for line in said.splitlines() if line.strip().startswith("mv "))
        subprocess.run(["sh", "-c", moving], check=True, cwd=first.folder.path)
    wanted = b"of the first\n" if keeps_own else b"of the second\n"
    assert first.read(PASSWORD) == second.read(PASSWORD) == wanted


def test_an_edited_password_reaches_the_store_with_the_next_change(tmp_path: Path) -> None:
    first, second = team_in(tmp_path)
    (first.root / PASSWORD).write_text("edited\n")
    second.write("revision.json", b"1")
    assert first.read(PASSWORD) == b"edited\n" != second.read(PASSWORD)
    first.write("revision.json", b"2")
    assert second.read(PASSWORD) == (second.root / PASSWORD).read_bytes() == b"edited\n"
    second.write(PASSWORD, b"later\n")
    assert first.read(PASSWORD) == b"later\n"


def test_links_in_a_directory_lead_no_write_elsewhere(tmp_path: Path) -> None:
    first, _ = team_in(tmp_path)
    (tmp_path / "elsewhere").mkdir()
    shutil.rmtree(tmp_path / "store/prod.state/versions")
    (tmp_path / "store/prod.state/versions").symlink_to(tmp_path / "elsewhere")
    with pytest.raises(StateUnavailable):
        first.write(PASSWORD, b"newer\n")
    assert list((tmp_path / "elsewhere").iterdir()) == []
