"""When the operator gives a cluster a round."""

from __future__ import annotations

from etcdpilot.features.operator.agenda import (
    BUSY,
    HANGS_AFTER,
    IDLE_SECONDS,
    LAST_RETRY,
    MOST,
    RECORDER_RETRY,
    WAITS_AFTER,
    Agenda,
    RecorderAgenda,
    RoundResult,
)

SETTLED = RoundResult(settled=True, cpu=0.3)


def agenda_of(count: int) -> Agenda:
    agenda = Agenda()
    for number in range(count):
        agenda.add(f"ns/c{number:03}", 0)
    return agenda


def test_a_cluster_never_has_two_rounds_and_a_change_during_one_is_not_lost():
    agenda = agenda_of(1)
    (key,) = agenda.start(0)
    agenda.wake(key, 1)
    assert agenda.start(100) == []
    agenda.finish(key, SETTLED, 100)
    assert agenda.start(100) == [key]


def test_idle_clusters_take_turns_and_hold_up_no_other():
    agenda = agenda_of(4)
    a, b, c, d = agenda.start(0)
    for key in (a, b, c, d):
        agenda.finish(key, SETTLED, 1)
    assert (agenda.start(100), agenda.start(101)) == ([a], [])
    agenda.wake(d, 101)
    assert agenda.start(101) == [d]
    agenda.finish(a, SETTLED, 102)
    assert agenda.start(102) == [b]
    assert agenda.start(102 + WAITS_AFTER) == [c]


def test_a_resource_that_is_created_again_waits_for_the_round_of_the_deleted_one():
    agenda = agenda_of(1)
    (key,) = agenda.start(0)
    agenda.forget(key)
    agenda.add(key, 1)
    agenda.wake(key, 1)
    assert agenda.start(1) == []
    agenda.finish(key, SETTLED, 2)
    assert agenda.start(2) == [key]


def test_a_deleted_resource_gets_no_more_rounds():
    agenda = agenda_of(1)
    (key,) = agenda.start(0)
    agenda.forget(key)
    agenda.finish(key, RoundResult(), 1)
    agenda.wake(key, 2)
    assert agenda.start(10_000) == []


def test_rounds_that_hang_leave_their_places_to_others_up_to_a_limit():
    agenda = agenda_of(100)
    assert len(agenda.start(0)) == BUSY
    assert agenda.start(1) == []
    assert len(agenda.start(HANGS_AFTER)) == BUSY
    started = 2 * BUSY + sum(len(agenda.start(n * HANGS_AFTER)) for n in range(2, 50))
    assert started == MOST


def test_slow_rounds_make_room_only_for_a_cluster_in_which_something_has_happened():
    agenda = agenda_of(100)
    agenda.start(0)
    assert agenda.start(WAITS_AFTER) == []
    agenda.wake("ns/c099", WAITS_AFTER)
    assert agenda.start(WAITS_AFTER) == ["ns/c099"]


def test_a_changed_resource_goes_before_those_that_are_only_due():
    agenda = agenda_of(100)
    agenda.wake("ns/c099", 5, anew=True)
    assert agenda.start(5)[0] == "ns/c099"


def test_failures_are_repeated_less_and_less_often_until_a_person_changes_something():
    agenda, now, pauses = agenda_of(1), 0.0, []
    for _ in range(9):
        (key,) = agenda.start(now)
        agenda.finish(key, RoundResult(), now)
        pauses.append(agenda.entries[key].due - now)
        now += pauses[-1]
    assert pauses == sorted(pauses) and pauses[0] < 5 and pauses[-1] == LAST_RETRY
    agenda.wake(key, now, anew=True)
    agenda.start(now)
    agenda.finish(key, RoundResult(), now)
    assert agenda.entries[key].due - now == pauses[0]


def test_a_backup_is_not_late_because_rounds_are_rare():
    agenda = agenda_of(1)
    (key,) = agenda.start(0)
    agenda.finish(key, RoundResult(settled=True, due_in=10), 0)
    assert agenda.start(10) == [key]


def test_idle_rounds_take_a_small_share_of_a_core_however_many_clusters_there_are():
    agenda, spent = agenda_of(100), 0.0
    for now in range(7200):
        for key in agenda.start(now):
            agenda.finish(key, SETTLED, now)
            spent += SETTLED.cpu if now > 3600 else 0
    assert 0.02 < spent / 3600 < 0.05
    assert agenda_of(3).idle_seconds == IDLE_SECONDS


def test_a_cluster_has_one_recorder_and_one_that_fails_waits_before_it_starts_again():
    agenda = RecorderAgenda({"ns/a"})
    assert (agenda.start(0), agenda.start(1000)) == (["ns/a"], [])
    agenda.finish("ns/a", SETTLED, 1000)
    assert agenda.start(1000) == ["ns/a"]
    agenda.finish("ns/a", RoundResult(), 1001)
    assert (agenda.start(1001), agenda.pause(1001)) == ([], RECORDER_RETRY)
    assert agenda.start(1001 + RECORDER_RETRY) == ["ns/a"]
    agenda.wanted.clear()
    agenda.finish("ns/a", SETTLED, 2000)
    assert agenda.start(2000) == [] and agenda.pause(2000) > IDLE_SECONDS
