"""`state share`, and the keys of a team."""

from __future__ import annotations

import json
import shutil
import stat
import subprocess
from pathlib import Path

import pytest

from etcdpilot.libs.envelope.age_keys import identities_in
from etcdpilot.libs.envelope.sealed_streams import WrongKey, unsealed
from etcdpilot.model.errors import NotInCharge, Refused
from etcdpilot.state.shared_document import KEPT
from etcdpilot.state.vault import Vault
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_file import read_file
from etcdpilot.workflows.state.share import share
from tests.local.shared_state.machines import CA_KEY, RECORDS, Machine, team_in

pytestmark = pytest.mark.local
SHARE = ("state", "share", "--yes")


def contents_below(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_a_clone_and_a_key_are_enough_and_no_secret_is_readable(tmp_path: Path) -> None:
    first, second = team_in(tmp_path)
    assert {name: second.read(name) for name in RECORDS} == RECORDS
    assert "first  ✓" in second.run("journal").out
    stored = b"".join(contents_below(tmp_path / "store").values())
    assert not any(secret.strip() in stored for secret in RECORDS.values())
    assert CA_KEY not in contents_below(second.root).values()
    assert CA_KEY not in contents_below(first.root).values()
    assert first.run(*SHARE).out.startswith("Nothing to do")


def test_keys_that_an_earlier_release_has_set_aside_are_encrypted(tmp_path: Path) -> None:
    first, _ = team_in(tmp_path)
    for folder in ("before-sharing-2", "before-import-1"):
        (first.root / folder / "authorities").mkdir(parents=True)
        (first.root / folder / "authorities/ca.key").write_bytes(CA_KEY)
    first.run("journal")
    assert CA_KEY not in contents_below(first.root).values()
    assert len(list(first.root.glob("before-*/authorities/ca.key.zst.age"))) == 3


def test_it_shows_what_it_will_do_and_changes_nothing_without_consent(tmp_path: Path) -> None:
    machine = Machine(tmp_path / "first")
    machine.build()
    machine.edit(store=str(tmp_path / "store"), encrypt_to=machine.public)
    before = machine.file.read_text()
    asked = machine.run("state", "share", code=3)
    assert "(5 records)" in asked.out and f"+ {machine.public}" in asked.out
    assert machine.file.read_text() == before and not list(tmp_path.rglob("*.age"))
    assert "etcdpilot state share" in machine.run("apply", "--yes", code=3).err


def test_an_ssh_key_works_also_with_a_byte_order_mark_and_crlf(tmp_path: Path) -> None:
    first, second = team_in(tmp_path)
    second.key.unlink()
    subprocess.run(["ssh-keygen", "-qt", "ed25519", "-N", "", "-f", second.key], check=True)
    first.edit(encrypt_to=[first.public, Path(f"{second.key}.pub").read_text().strip()])
    first.file.write_bytes(b"\xef\xbb\xbf" + first.file.read_bytes().replace(b"\n", b"\r\n"))
    second.key.write_bytes(b"\xef\xbb\xbf" + second.key.read_bytes().replace(b"\n", b"\r\n"))
    first.run(*SHARE)
    assert second.pull(first).read("authorities/ca.key") == CA_KEY
    assert b"\n" not in first.file.read_bytes().replace(b"\r\n", b"")


@pytest.mark.parametrize(
    ("value", "cause"),
    [("", "is not set"), ("missing", "missing"), ("AGE-SECRET-KEY-1HIDDEN", "must name a file")],
)
def test_a_missing_key_is_named(tmp_path: Path, value: str, cause: str) -> None:
    _, second = team_in(tmp_path)
    said = second.run("journal", env={"ETCDPILOT_DECRYPT_WITH": value}, code=2).err
    assert cause in said and "HIDDEN" not in said


def test_an_added_key_reads_the_state_and_its_earlier_versions(tmp_path: Path) -> None:
    first, second = team_in(tmp_path)
    first.write("passwords/web", b"newer\n")
    third = Machine(tmp_path / "third")
    first.edit(encrypt_to=[first.public, second.public, third.public])
    assert "No key in $ETCDPILOT_DECRYPT_WITH" in third.pull(first).run("journal", code=3).err
    assert first.run(*SHARE, "-o", "json").document["secrets_to_replace"] == []
    third.run("state", "revert", "1", "--yes")
    assert first.read("passwords/web") == RECORDS["passwords/web"]


def test_a_removed_key_decrypts_nothing_and_the_secrets_to_replace_are_named(
    tmp_path: Path,
) -> None:
    first, second = team_in(tmp_path)
    second.write("passwords/shop", b"secret\n")
    first.edit(encrypt_to=[first.public])
    with pytest.raises(Refused, match="state share"):
        first.write("passwords/new", b"would be readable")

    said = first.run(*SHARE).out
    assert "etcdpilot pki rotate-ca" in said and "etcdpilot state remove backup-key.txt" in said
    files = list((tmp_path / "store").rglob("*.age"))
    assert len(files) == 4
    for file in files:
        with pytest.raises(WrongKey):
            unsealed(file.read_bytes(), identities_in(second.key.read_text()), 1 << 20)

    first.write("passwords/web", b"another\n")
    first.run("state", "remove", "backup-key.txt", "passwords/shop", "--yes")
    left = first.run(*SHARE, "-o", "json").document["secrets_to_replace"]
    assert [each["records"] for each in left] == [["authorities/ca.key"]]


def test_a_removed_member_cannot_write_a_state_that_the_team_accepts(tmp_path: Path) -> None:
    first, second = team_in(tmp_path)
    second.read("identity.json")
    first.edit(encrypt_to=[first.public])
    first.run(*SHARE)
    shutil.rmtree(tmp_path / "store/prod.state")
    second.run(*SHARE)  # from its last copy, with the signing key that it knows
    shutil.rmtree(first.root)
    assert "not signed by the key" in first.run("plan", code=3).err


def test_an_older_clone_works_but_does_not_bring_a_removed_key_back(tmp_path: Path) -> None:
    first, second = team_in(tmp_path)
    third = Machine(tmp_path / "third")
    first.edit(encrypt_to=[first.public, second.public, third.public])
    first.run(*SHARE)
    second.pull(first)
    first.edit(encrypt_to=[first.public, second.public])
    first.run(*SHARE)
    second.write("passwords/web", b"newer\n")
    assert "from before a key was removed" in second.run(*SHARE, code=3).err
    assert "No key" in third.pull(first).run("journal", code=3).err


def test_you_cannot_lock_yourself_out(tmp_path: Path) -> None:
    first, second = team_in(tmp_path)
    first.edit(encrypt_to=[second.public])
    assert "could not read the state afterwards" in first.run(*SHARE, code=3).err


def test_a_state_in_the_store_is_never_replaced_by_a_state_directory(tmp_path: Path) -> None:
    first, second = team_in(tmp_path)
    second.build()
    second.edit(signed_by=None)
    assert "has a state already" in second.run(*SHARE, code=3).err
    first.write("passwords/web", b"newer\n")
    assert second.pull(first).read("passwords/web") == b"newer\n"
    second.run("state", "import", str(second.root / "before-sharing-1"))
    assert second.read("passwords/web") == RECORDS["passwords/web"]
    assert b"newer\n" not in contents_below(second.root).values()


def test_a_new_store_is_filled_only_from_a_copy(tmp_path: Path) -> None:
    first, second = team_in(tmp_path)
    first.edit(store=str(tmp_path / "another"))
    assert "no copy" in second.pull(first).run(*SHARE, code=3).err
    assert "There is no state" in first.run("plan", code=3).err
    first.run(*SHARE)
    assert second.read("authorities/ca.key") == CA_KEY


def test_a_state_that_begins_anew_does_not_destroy_the_last_copy(tmp_path: Path) -> None:
    first, second = team_in(tmp_path)
    committed = first.file.read_text()
    shutil.rmtree(tmp_path / "store")
    second.edit(signed_by=None)
    second.run(*SHARE)
    said = first.pull(second).run("journal").err
    (kept,) = first.root.glob("shared-state.age.*")
    assert str(kept) in said and first.read("authorities/ca.key") is None

    first.file.write_text(committed)
    kept.rename(first.root / "shared-state.age")
    first.run("state", "revert", "--yes")
    assert first.read("authorities/ca.key") == CA_KEY


@pytest.mark.parametrize("step", ["publish", "keep"])
@pytest.mark.parametrize("is_first", [True, False])
def test_the_same_command_finishes_an_interrupted_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, step: str, is_first: bool
) -> None:
    if is_first:
        first = Machine(tmp_path / "first")
        first.build()
    else:
        first, _ = team_in(tmp_path)
    first.edit(store=str(tmp_path / "store"), encrypt_to=[first.public])
    with monkeypatch.context() as patch:
        for name, value in first.variables.items():
            patch.setenv(name, value)
        patch.setattr(Vault, step, lambda *_: (_ for _ in ()).throw(NotInCharge("interrupted")))
        with pytest.raises(NotInCharge):
            share(Cluster(first.file, read_file(first.file)[0], first.root, ()), print)
    first.run(*SHARE)
    shutil.rmtree(first.root)
    assert first.read("authorities/ca.key") == CA_KEY
    for file in (tmp_path / "store").rglob("*.age"):
        opened = unsealed(file.read_bytes(), identities_in(first.key.read_text()), 1 << 20)
        assert json.loads(opened)["about"]["recipients"] == [first.public]


def test_the_way_back_to_a_state_directory_works_as_it_is_printed(tmp_path: Path) -> None:
    first, _ = team_in(tmp_path)
    secret = {"ETCDPILOT_PASSPHRASE": "correct horse battery staple"}
    first.run("state", "export", "copy", env=secret)
    first.file.write_text(first.file.read_text().partition("state:")[0])
    said = first.run("state", "import", "copy", env=secret, code=2).err
    moving = next(line for line in said.splitlines() if line.strip().startswith("mv "))
    subprocess.run(["sh", "-c", moving], check=True, cwd=first.folder.path)
    first.run("state", "import", "copy", env=secret)
    assert (first.root / "authorities/ca.key").read_bytes() == CA_KEY


def test_the_store_keeps_a_bounded_number_of_versions(tmp_path: Path) -> None:
    first, second = team_in(tmp_path)
    for number in range(KEPT + 3):
        first.write("revision.json", b"%d" % number)
    listed = [
        x["version"] for x in second.run("state", "history", "-o", "json").document["versions"]
    ]
    assert listed == list(range(5, KEPT + 5))
    assert len(list((tmp_path / "store/prod.state/versions").iterdir())) == KEPT
    assert "state history" in second.run("state", "revert", "4", "--yes", code=2).err
    second.run("state", "revert", "5", "--yes")
    assert first.read("revision.json") == b"3"


def test_files_in_a_directory_get_its_permissions(tmp_path: Path) -> None:
    (tmp_path / "store").mkdir()
    (tmp_path / "store").chmod(0o2770)
    team_in(tmp_path)
    modes = {(x.is_dir(), stat.S_IMODE(x.stat().st_mode)) for x in (tmp_path / "store").rglob("*")}
    assert modes == {(True, 0o2770), (False, 0o660)}
