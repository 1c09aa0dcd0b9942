"""The state in a Secret and its Lease, with an API server in memory and a clock of the test."""

from __future__ import annotations

import copy
import json
import re
import shutil
from collections.abc import Callable
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpilot.kube.api_types import LEASE, SECRET
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import Busy, HostFailed, LockLost, SpecError
from etcdpilot.model.state.locks import Progress
from etcdpilot.state import lease, secret_store
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.journal import Journal, entries, unfinished_step
from etcdpilot.state.lease import LIFE_SECONDS, ClusterLease
from etcdpilot.state.lock import locked
from etcdpilot.state.named_object import NamedObject
from etcdpilot.state.record_types import file_record
from etcdpilot.state.records import CLIENT_CA, IDENTITY, OPERATIONS, SIZES, Identity
from etcdpilot.state.secret_store import KIB, RecordSecret, key_of, name_of
from tests.released.program import HERE, releases_with
from tests.support.doubles.objects_in_memory import ObjectsInMemory

NOW = datetime(2026, 1, 2, tzinfo=UTC)
PROD = Identity("prod", "token", "1a", (("etcd-0", "2b"),), formed=True)
KEY = file_record("authorities/peer-ca.key")


class SleepOnlyClock:
    """Time passes only while somebody sleeps. `meanwhile` is what others do then."""

    def __init__(self) -> None:
        self.now = 0.0
        self.meanwhile: Callable[[], object] = lambda: None

    def seconds(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds
        self.meanwhile()


class Laptops:
    def __init__(self, folder: Path) -> None:
        self.folder, self.api, self.clock = folder, ObjectsInMemory(), SleepOnlyClock()
        self.told: list[str] = []

    def state(self, name: str, copied: tuple[str, ...] = ()) -> StateFolder:
        kubectl = Command.shell("kubectl -n etcd")
        secret = NamedObject(self.api, SECRET, "etcd", "prod-state", kubectl)
        lock = NamedObject(self.api, LEASE, "etcd", "prod-lock", kubectl)
        root = self.folder / name
        held = ClusterLease(lock, self.told.append)
        return StateFolder(root, RecordSecret(secret, held, root, copied))

    def killed(self, name: str) -> None:
        """Leaves what a process leaves that is killed during a step."""
        state = self.state(name)
        with locked(state, "restore", NOW):
            state.store.lease.progress = Progress(2, 7, "stop etcd-1")
            state.store.lease.confirm()
            objects = copy.deepcopy(self.api.objects)
            noted = (state.root / lease.NOTED).read_bytes()
            (state.root / "runs").mkdir(exist_ok=True)
        self.api.objects = objects
        (state.root / lease.NOTED).write_bytes(noted)


@pytest.fixture
def laptops(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Laptops:
    """Nothing renews a Lease by itself."""
    made = Laptops(tmp_path)
    monkeypatch.setattr(lease, "CLOCK", made.clock)
    monkeypatch.setattr(ClusterLease, "_renew_until", lambda self, ending: None)
    with locked(made.state("first"), "apply", NOW) as held:
        held.write(IDENTITY, PROD)
    return made


@pytest.mark.parametrize("release", releases_with("kubernetes"))
def test_the_secret_of_a_release_is_read_whole(laptops: Laptops, release: str):
    secret = json.loads((HERE / release / "kubernetes" / "secret.json").read_text())
    laptops.api.store(secret, name="prod-state", uid="1")
    state = laptops.state("second")
    records = HERE / release / "built" / "state"
    for path in filter(Path.is_file, records.rglob("*")):
        assert state.store.read(str(path.relative_to(records))) == path.read_bytes()
    assert state.read(IDENTITY).formed


@given(st.text(min_size=1).filter(str.isprintable))
def test_every_name_has_a_key_that_kubernetes_accepts(name: str):
    assert re.fullmatch(r"[-._a-zA-Z0-9]+", key_of(name))
    assert name_of(key_of(name)) == name


def test_a_fresh_machine_reads_the_records_and_keeps_no_file(laptops: Laptops):
    assert laptops.state("fresh").identity() == PROD
    assert list(laptops.folder.iterdir()) == []
    assert set(laptops.api.objects) == {"prod-state"}


def test_a_declined_first_change_leaves_nothing(laptops: Laptops):
    laptops.api.objects.clear()
    with locked(laptops.state("a"), "apply", NOW):
        pass
    assert laptops.api.objects == {}


def test_a_holder_that_is_alive_is_named_at_its_next_renewal(laptops: Laptops):
    first = laptops.state("a")
    with locked(first, "restart etcd-1", NOW):
        first.store.lease.progress = Progress(1, 3, "stop etcd-1")
        laptops.clock.meanwhile = first.store.lease.confirm
        with pytest.raises(Busy, match=r"(?s)restart etcd-1, process.*step 1/3 'stop etcd-1'"):
            ExitStack().enter_context(locked(laptops.state("b"), "apply", NOW))
        assert laptops.clock.now < 1
        assert laptops.state("b").store.holder().command == "restart etcd-1"
    assert laptops.state("b").store.holder() is None


@pytest.mark.parametrize("renewed", ["1999-01-01T00:00:00.000000Z", "2999-01-01T00:00:00.000000Z"])
def test_the_lock_of_a_killed_command_expires_by_our_own_clock(laptops: Laptops, renewed: str):
    laptops.killed("a")
    laptops.api.objects["prod-lock"]["spec"]["renewTime"] = renewed
    state = laptops.state("b")
    with locked(state, "restore", NOW):
        assert LIFE_SECONDS <= laptops.clock.now < LIFE_SECONDS + 2
        assert str(state.store.lease.before.progress) == "step 2/7 'stop etcd-1'"
    assert len(laptops.told) == 1


def test_a_command_that_was_killed_in_the_same_folder_is_not_waited_for(laptops: Laptops):
    laptops.killed("a")
    laptops.killed("a")
    with locked(laptops.state("a"), "restore", NOW):
        assert laptops.clock.now == 0


def test_a_copy_of_the_folder_does_not_take_the_lock_of_a_running_command(laptops: Laptops):
    first = laptops.state("a")
    with locked(first, "apply", NOW):
        shutil.copytree(first.root, laptops.folder / "copy")
        laptops.clock.meanwhile = first.store.lease.confirm
        with pytest.raises(Busy), locked(laptops.state("copy"), "apply", NOW):
            pass


@pytest.mark.parametrize("has_ended", [False, True])
def test_a_suspended_command_can_neither_write_nor_confirm(laptops: Laptops, has_ended: bool):
    first = laptops.state("a")
    with ExitStack() as second, locked(first, "apply", NOW) as stale:
        second.enter_context(locked(laptops.state("b"), "restore", NOW))
        if has_ended:
            second.close()
        with pytest.raises(LockLost):
            stale.write(KEY, b"stale")
        with pytest.raises(LockLost, match="deleted" if has_ended else "taken over: restore"):
            first.store.lease.confirm()
        assert laptops.state("c").read(KEY) is None


def test_a_stale_holder_does_not_release_the_lock_of_the_next_one(laptops: Laptops):
    with ExitStack() as second:
        with locked(laptops.state("a"), "apply", NOW):
            second.enter_context(locked(laptops.state("b"), "restore", NOW))
        assert laptops.state("c").store.holder().command == "restore"


def test_only_one_of_two_holders_creates_the_records(laptops: Laptops):
    laptops.api.objects.clear()
    with (
        locked(laptops.state("a"), "apply", NOW) as stale,
        locked(laptops.state("b"), "apply", NOW) as held,
    ):
        with pytest.raises(LockLost):
            stale.write(KEY, b"stale")
        held.write(KEY, b"new")
    assert laptops.state("c").read(KEY) == b"new"


def test_records_that_are_deleted_during_a_change_are_not_begun_again(laptops: Laptops):
    with locked(laptops.state("a"), "apply", NOW) as held:
        del laptops.api.objects["prod-state"]
        with pytest.raises(LockLost, match="deleted or replaced the Secret etcd/prod-state"):
            held.write(KEY, b"key")
    assert laptops.api.objects == {}


def test_notes_and_records_do_not_overwrite_each_other(laptops: Laptops):
    other = laptops.state("b")
    with locked(laptops.state("a"), "apply", NOW) as held:
        other.note(SIZES, ((1.0, 1),))
        held.write(KEY, b"key")
        other.amend(SIZES, lambda sizes: (*sizes, (2.0, 2)))
    state = laptops.state("c")
    assert (state.read(KEY), state.read(SIZES)) == (b"key", ((1.0, 1), (2.0, 2)))


def test_writes_without_an_answer_happen_once(laptops: Laptops):
    state = laptops.state("a")
    with locked(state, "apply", NOW) as held:
        laptops.api.lost_answers = 1
        Journal(held, "run", "jo").write("started", "stop etcd-1", NOW)
        laptops.api.lost_answers = 1
        state.store.lease.confirm()
    assert [each.step for each in entries(laptops.state("b"))] == ["stop etcd-1"]
    assert "prod-lock" not in laptops.api.objects


def test_without_the_api_server_no_step_begins_and_a_short_outage_is_survived(laptops: Laptops):
    state = laptops.state("a")
    with locked(state, "apply", NOW):
        laptops.api.is_down = True
        with pytest.raises(LockLost, match="could not confirm"):
            state.store.lease.confirm()
        laptops.clock.meanwhile = lambda: setattr(laptops.api, "is_down", False)
        state.store.lease.confirm()
        assert state.store.lease.is_fresh


def test_the_journal_keeps_its_newest_lines_and_gives_way_to_records(laptops: Laptops):
    with locked(laptops.state("a"), "apply", NOW) as held:
        for number in range(40):
            Journal(held, "run", "jo").write("started", f"step {number}", NOW, "x" * 4 * KIB)
        steps = [each.step for each in entries(held)]
        assert steps == [f"step {number}" for number in range(17, 40)]
        held.write(KEY, b"k" * 990 * KIB)
        assert (len(list(entries(held))), unfinished_step(held)) == (2, "step 39")
        with pytest.raises(HostFailed, match=r"(?s)no room for ca\.crt.*authorities__peer-ca\.key"):
            held.write(CLIENT_CA, b"c" * 20 * KIB)
        assert held.read(CLIENT_CA) is None
        held.write(KEY, None)


def test_notes_leave_room_for_records(laptops: Laptops):
    state = laptops.state("a")
    with pytest.raises(HostFailed, match="no room"):
        state.store.update("proposals/large.json", lambda _: b"p" * 800 * KIB)


def test_an_owner_is_removed_and_labels_of_others_stay(laptops: Laptops):
    added = {"ownerReferences": [{"name": "prod"}], "labels": {"backup": "yes"}}
    laptops.api.objects["prod-state"]["metadata"] |= added
    with locked(laptops.state("a"), "apply", NOW):
        about = laptops.api.objects["prod-state"]["metadata"]
    assert ("ownerReferences" in about, about["labels"]) == (False, {"backup": "yes"})


def test_only_the_records_that_programs_need_get_files_which_then_follow(laptops: Laptops):
    def write(content: bytes) -> None:
        with locked(laptops.state("b"), "pki rotate-ca", NOW) as held:
            for record in (CLIENT_CA, KEY, file_record("imported/a.crt")):
                held.write(record, content)

    write(b"old")
    path = laptops.state("a").client_ca
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"old", 0o600)
    write(b"new")
    laptops.state("a", ("imported/",)).identity()
    files = {x.name: x.read_bytes() for x in path.parent.rglob("[!.]*") if x.is_file()}
    assert files == {"ca.crt": b"new", "a.crt": b"new"}


def test_a_damaged_record_is_named_with_the_command_that_deletes_it(laptops: Laptops):
    laptops.api.objects["prod-state"]["data"]["operations.json"] = "ew=="
    with pytest.raises(SpecError, match="json in the Secret etcd/prod-state") as raised:
        laptops.state("a").read(OPERATIONS)
    words = raised.value.advice.commands[1].words
    assert words[:-1] == ("kubectl", "-n", "etcd", "patch", "secret", "prod-state", "-p")
    assert json.loads(words[-1]) == {"data": {"operations.json": None}}


def test_the_format_of_a_later_release_is_left_alone(laptops: Laptops):
    laptops.api.objects["prod-state"]["metadata"]["annotations"][secret_store.FORMAT] = "2"
    with pytest.raises(HostFailed, match="A newer etcdpilot"):
        laptops.state("a").identity()
