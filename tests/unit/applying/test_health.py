"""How the data of members is compared, and how long waits last for large databases."""

from __future__ import annotations

import asyncio
from copy import replace
from dataclasses import dataclass, field
from itertools import count
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.applying import waits
from etcdpilot.applying.health import data_proof
from etcdpilot.etcd.api.kv import Kv
from etcdpilot.etcd.api.range_pages import Ranges
from etcdpilot.etcd.call_errors import Compacted, Unavailable
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import Alarm, AlarmType, HashOfKeys, Header
from etcdpilot.model.etcd.comparison import Effort, differences
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.abilities import OF_SYSTEMD
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.observing.clock import until
from etcdpilot.observing.members import digests
from tests.support.doubles.range_answers import range_answer
from tests.support.doubles.simulated_members import simulated_status

SMALL, MEDIUM, LARGE = 2**20, 100 * 2**20, 4 * 2**30
TWO_KEYS_A_PAGE = LARGE // 10
KEYS = {b"/%04d" % n: KeyValue(b"/%04d" % n, b"value", 2, 2, 1, 0) for n in range(300)}


@dataclass
class Cluster:
    """Three members, of which `a` leads. `on_call` gets the name and the number of each call."""

    size: int
    keys: dict = field(default_factory=lambda: {name: dict(KEYS) for name in "abc"})
    hashes: dict = field(default_factory=lambda: dict.fromkeys("abc", (11, 5)))
    revision: int = 9
    compacted: int = 0
    on_call: object = lambda name, number: None
    calls: list = field(default_factory=list)
    busy: bool = False
    behind: dict = field(default_factory=dict)  # by name: the revisions that a member lacks
    catches_up: bool = True
    leases: object = lambda name: ()  # is called for each reading

    def status(self, name):
        header = Header(1, ord(name), self.revision - self.behind.get(name, 0), 1)
        status = simulated_status(header, "3.6.18", ord("a"), False)
        return replace(status, db_size=self.size, db_size_in_use=self.size)

    async def call(self, what, name):
        assert not self.busy, "two members work at the same time"
        self.busy = True
        await asyncio.sleep(0)
        self.busy = False
        self.calls.append(what)
        self.on_call(name, len(self.calls))

    def at(self, name):
        async def hash_of_keys(revision, timeout):
            await self.call("hash", name)
            value, compacted = self.hashes[name]
            if revision and revision == self.compacted:  # etcd stored its hash then
                value = 11
            header = self.status(name).header
            return HashOfKeys(header, value, revision or header.revision, compacted)

        async def unary(method, request, timeout):
            await self.call("range", name)
            if request.revision < self.compacted:
                raise Compacted("Range", "compacted")
            return range_answer(self.keys[name], request, self.status(name).revision)

        async def status(timeout):
            return self.status(name)

        async def get(key, timeout):
            if self.catches_up:
                del self.behind[name]

        calls = SimpleNamespace(unary=unary)
        snapshot = Mock(side_effect=ClusterFailed("Only root gets a snapshot."))
        maintenance = SimpleNamespace(hash_of_keys=hash_of_keys, status=status, snapshot=snapshot)
        return SimpleNamespace(
            maintenance=maintenance,
            kv=SimpleNamespace(range=Kv(calls).range, get=get),
            ranges=Ranges(calls),
            auth=AsyncMock(**{"users.return_value": (), "roles.return_value": ()}),
            leases=SimpleNamespace(list=AsyncMock(side_effect=lambda timeout: self.leases(name))),
        )

    async def proof(self, *alarms):
        endpoints = {name: Endpoint(name, 2379, secure=False) for name in "abc"}
        connection = SimpleNamespace(client_of=self.at, endpoints=endpoints)
        statuses = tuple((name, Known(self.status(name))) for name in "abc")
        return await data_proof(connection, EtcdObservation(Known(()), statuses, alarms))

    async def digests(self, effort):
        sources = {
            name: digests.AnsweringMember(self.at(name), self.status(name)) for name in "abc"
        }
        return await digests.digests_of(sources, effort)


async def test_a_lease_that_one_member_keeps_lacking_is_a_difference():
    cluster = Cluster(SMALL, leases=lambda name: (1,) if name == "b" else (1, 0xAB))
    assert (await cluster.proof()).why == "b differs from the others; they differ in lease ab"


@pytest.mark.parametrize("life", [1, 2, 4, 5, 7])
async def test_leases_that_come_and_go_during_the_comparison_are_none(life):
    moments = count()

    def leases(name):
        now = next(moments)
        return range(now, now + life)

    assert (await Cluster(SMALL, leases=leases).proof()).holds


async def test_a_small_database_is_hashed_by_one_member_after_the_other():
    cluster = Cluster(SMALL)
    assert (await cluster.proof()).holds
    assert cluster.calls == ["hash"] * 3
    cluster.hashes["a"] = (12, 5)
    assert (await cluster.proof()).why.startswith("a differs from the others")


@pytest.mark.parametrize("same", [True, False])
async def test_keys_are_read_if_a_compaction_makes_the_hashes_incomparable(same):
    cluster = Cluster(SMALL, hashes={"a": (11, 5), "b": (11, 5), "c": (12, 6)})
    if not same:
        del cluster.keys["c"][b"/0007"]
    assert (await cluster.proof()).holds == same


async def test_the_hash_from_a_compaction_hides_no_later_damage():
    cluster = Cluster(SMALL, compacted=9, hashes={"a": (11, 9), "b": (11, 9), "c": (12, 9)})
    assert (await cluster.proof()).why.startswith("c differs from the others")


async def test_a_member_that_only_lags_has_the_same_data():
    assert (await Cluster(SMALL, behind={"b": 2}).proof()).holds


@pytest.mark.parametrize("size", [SMALL, LARGE])
async def test_a_member_that_lacks_only_its_latest_writes_is_found(size):
    proof = await Cluster(size, behind={"b": 2}, catches_up=False).proof()
    assert not proof.holds and proof.why.startswith("b lacks the latest writes")


async def test_the_only_member_with_the_latest_writes_is_not_the_one_to_replace():
    cluster = Cluster(LARGE, behind={"a": 2, "b": 2}, catches_up=False)
    found = await cluster.digests(Effort.NONE)
    (difference,) = differences({name: each.value for name, each in found.items()})
    assert (difference.outliers, difference.reached) == ((), (("a", 7), ("b", 7)))


async def test_a_large_database_is_never_hashed_by_etcd():
    cluster = Cluster(LARGE)
    assert (await cluster.proof()).holds
    assert set(cluster.calls) == {"range"}


async def test_a_large_database_is_hashed_if_the_alarm_corrupt_has_stopped_all_writes():
    cluster = Cluster(LARGE, hashes={"a": (11, 5), "b": (12, 5), "c": (11, 5)})
    assert (await cluster.proof(Alarm(0, AlarmType.CORRUPT))).why.startswith("b differs")


@pytest.mark.parametrize("name", "abc")
@pytest.mark.parametrize(
    ("key", "change"),
    [
        (b"/0299", {"value": b"other"}),
        (b"/0000", {"mod_revision": 3}),
        (b"/0150", {"lease": -7}),
        (b"/0063", None),
        (b"/0299", None),
        (b"\0", {}),
        (b"/0063x", {}),
        (b"\xff\xff", {}),
    ],
)
async def test_every_different_missing_or_additional_key_is_found_on_every_member(
    name, key, change
):
    cluster = Cluster(TWO_KEYS_A_PAGE)
    if change is None:
        del cluster.keys[name][key]
    else:
        cluster.keys[name][key] = replace(KEYS[b"/0000"], key=key, **change)
    proof = await cluster.proof()
    assert (proof.holds, proof.checked) == (False, True)
    assert proof.why.startswith(f"{name} differs from the others")


@pytest.mark.parametrize("same", [True, False])
async def test_compactions_do_not_end_a_comparison(same):
    def compact(name, number):
        if number % 5 == 0:
            cluster.revision = cluster.compacted = cluster.revision + 10

    cluster = Cluster(TWO_KEYS_A_PAGE, on_call=compact)
    if not same:
        del cluster.keys["b"][b"/0298"]
    proof = await cluster.proof()
    assert (proof.holds, proof.checked) == (same, True)
    assert cluster.compacted > 30


@pytest.mark.parametrize("size", [SMALL, LARGE])
@pytest.mark.parametrize("failing", "ac")
async def test_a_member_that_fails_is_not_said_to_have_other_data(size, failing):
    def fail(name, number):
        if name == failing and (size == SMALL or number > 3):
            raise Unavailable("Range", "It does not answer.")

    proof = await Cluster(size, on_call=fail).proof()
    assert (proof.holds, proof.checked) == (False, False)
    assert str(proof.why).startswith(f"not checked. {failing}: ")


@pytest.mark.parametrize(
    ("size", "effort", "is_read"),
    [(MEDIUM, Effort.NONE, False), (MEDIUM, Effort.BRIEF, True), (LARGE, Effort.BRIEF, False)],
)
async def test_doctor_reads_the_keys_only_if_that_is_quick(size, effort, is_read, monkeypatch):
    monkeypatch.setattr(digests, "BRIEF_SECONDS", 1000.0)
    cluster = Cluster(size)
    found = await cluster.digests(effort)
    assert {isinstance(each, Known) for each in found.values()} == {is_read}
    assert bool(cluster.calls) == is_read


async def test_a_comparison_that_runs_out_of_time_does_not_say_that_the_data_is_the_same(
    monkeypatch,
):
    cluster = Cluster(MEDIUM)
    monkeypatch.setattr(digests, "time", SimpleNamespace(monotonic=lambda: len(cluster.calls)))
    assert set((await cluster.digests(Effort.BRIEF)).values()) == {digests.TOO_LARGE}
    assert cluster.calls


class Stopwatch:
    seconds = 0.0

    def monotonic(self):
        return self.seconds

    async def sleep(self, seconds):
        self.seconds += 10


@pytest.mark.parametrize(("size", "starts"), [(SMALL, False), (LARGE, True)])
async def test_a_member_with_a_large_database_gets_more_time_to_start(size, starts, monkeypatch):
    clock, status = Stopwatch(), Known(Cluster(size).status("a"))

    async def ask(*_):
        loading = Unknown("it does not answer") if clock.seconds < 300 else status
        return EtcdObservation(Unknown(""), (("a", status), ("b", loading)))

    for name in ("ask", "ask_only"):
        monkeypatch.setattr(waits, name, ask)
    monkeypatch.setattr(waits, "CAUSE_EVERY", 10_000)
    context = SimpleNamespace(
        clock=clock,
        connection=None,
        hosts=Mock(),
        recorded=SimpleNamespace(formed=True, cluster_id="1"),
        wanted=SimpleNamespace(abilities=OF_SYSTEMD, former_names=()),
        note_observation=lambda _: None,
    )
    try:
        await waits.answers(("b",), context)
    except ClusterFailed:
        assert not starts and clock.seconds < 150
    else:
        assert starts


async def test_a_wait_is_prolonged_once():
    clock = Stopwatch()

    async def missing():
        return "not yet"

    async def more():
        return 100.0

    await until(missing, clock, 60, more=more)
    assert clock.seconds == 170
