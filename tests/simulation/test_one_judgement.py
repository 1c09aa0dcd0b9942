"""`status`, `doctor`, `repair`, the timer and the dashboard give the same verdict and the same next
step, whatever is wrong. operated/test_one_judgement.py adds the operator."""

import re
from datetime import timedelta

import pytest

from lab.generators.simulate import advice, company
from lab.generators.simulate.actions import fault, lose_state
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import PATRONI_HOST
from lab.generators.simulate.world.patroni import PatroniHost
from tests.simulation.readers import (
    document_of,
    on_the_dashboard,
    require_same_step,
)
from tests.simulation.story_steps import begin_change, fill_with_history, wait


def faults(*names):
    """The first for etcd-0, the second for etcd-1 …"""
    return lambda user: [fault(user, name, number) for number, name in enumerate(names)]


def killed(command, at):
    def cause(user):
        assert user.type(command, killed_at=at).code == KILLED

    return cause


def recovered(user):
    faults("lose", "lose")(user)
    assert user.type("recover quorum --lost etcd-0 --lost etcd-1").code == 0


def returned(user):
    recovered(user)
    fault(user, "return", 1)


def days_later(days):
    """With a new backup, so that its age is no second fault."""

    def cause(user):
        wait(user, days)
        user.type("backup save")

    return cause


def expiring_at_patroni(user):
    pair = company.issue(user.site.authority, "root", lifetime=timedelta(days=40))
    company.install(user.world.machines[PATRONI_HOST], user.site.authority, pair)
    days_later(38)(user)


REPAIR = "etcdpilot repair"
TIMER = "upkeep run --only repair --only doctor"
# Only `pki rescue --new-ca` replaces a CA whose key is lost.
SINGLE_REPAIR = re.compile(r"etcdpilot (recover (nospace|quorum)|pki rescue(?! --new-ca))")
EXTERNAL = {"origin": "external", "tls": "given"}
TO_HTTP = "a change to http was interrupted"  # `apply` finishes that, and no repair
OF_MEMBERS = {
    "a member is stopped": faults("stop"),
    "a host is lost": faults("lose"),
    "a member has lost its data": faults("wipe"),
    "two members are stopped": faults("stop", "stop"),
    "two hosts are lost": faults("lose", "lose"),
    "the database is full": fill_with_history,
    "the database is full, and a member is stopped": faults("fill", "stop"),
}
WITH_HOSTS = {
    "a host is lost, and another member has lost its data": faults("lose", "wipe"),
    "two members have lost their data": faults("wipe", "wipe"),
    "all members are stopped": faults("stop", "stop", "stop"),
    "all hosts are lost": faults("lose", "lose", "lose"),
    "a restore was interrupted": killed("restore latest", "configure"),
    TO_HTTP: lambda user: begin_change(user, 1),
    "a destruction was interrupted": killed("destroy --yes-i-mean prod", "stop"),
    "two members have not joined since a recovery": recovered,
    "old members are back after a recovery": returned,
    "the state directory is lost": lose_state,
    "backups are overdue": lambda user: wait(user, 3),
    "the certificates expire soon": days_later(360),
    "the certificates have expired": lambda user: wait(user, 370),
}
CASES = {
    **{name: ({}, cause) for name, cause in (OF_MEMBERS | WITH_HOSTS).items()},
    **{f"external: {x}": (EXTERNAL, cause) for x, cause in OF_MEMBERS.items()},
    "adopted: a member is stopped": ({"origin": "adopted"}, faults("stop")),
    "adopted: the certificates expire soon": ({"origin": "adopted"}, days_later(363)),
    "two of five hosts are lost": ({"members": 5}, faults("lose", "lose")),
    "one of five is stopped, one lost": ({"members": 5}, faults("lose", "stop")),
    "passwords, and two are stopped": ({"tls": "off", "auth": True}, faults("stop", "stop")),
    "the certificate of a consumer expires": (
        {"tls": "given", "consumers": True},
        expiring_at_patroni,
    ),
}
UNATTENDED = {
    "a host is lost": "waits. etcd-0 does not answer",
    "two of five hosts are lost": "waits. etcd-0 does not answer",
    "the database is full": "compact the history",
    "external: the database is full": "a change is proposed",
}


def expected_of_timer(case, status, step):
    """Return what its task `repair` says. It takes the step of `doctor`, or none."""
    if case in UNATTENDED:
        return UNATTENDED[case]
    if not status["cluster"]["quorum"]["holds"]:
        return "No quorum is seen"
    is_repair = step["kind"] != "task" and case != TO_HTTP
    return "the next repair is left to a person" if is_repair else "nothing to repair"


def words(text):
    return re.sub(r"[\s`]", "", text)


@pytest.mark.parametrize("case", CASES)
def test_all_give_the_same_verdict_and_the_same_next_step(begin, case, tmp_path):
    variant, cause = CASES[case]
    user = begin(**variant)
    cause(user)
    code, diagnosis = document_of(user, "doctor")
    first = diagnosis["findings"][0]
    assert code == 1, first

    code, status = document_of(user, "status")
    assert (code, status["cluster"]["healthy"]) == (1, False)
    same = ("rule", "severity", "where", "remedy")
    assert [status["worst"][each] for each in same] == [first[each] for each in same]
    said = user.type("status").text
    assert said.startswith("✗") and f"[{first['rule']}]" in said
    is_repaired = "Next step: Repair the cluster." in said  # in place of the commands that JSON has
    remedy = REPAIR if is_repaired else SINGLE_REPAIR.sub(REPAIR, first["remedy"])
    commands = [("repair",)] if is_repaired else advice.suggestions(remedy)[:1]
    if is_repaired:
        assert diagnosis["next_step"]["kind"] != "task" and "etcdpilot repair" in said
    else:
        assert words(remedy) in words(said)
        assert advice.suggestions(said)[:1] == commands, said

    kind, view, shown = on_the_dashboard(user)
    require_same_step(user, diagnosis["next_step"], status, shown)
    assert kind == "bad" and re.findall(r"\b[A-Z]+-?\d+\b", view)[0] == first["rule"], view
    assert words(remedy) in words(view)

    repairs_nothing = "--only compare" if first["rule"] == "BAK-001" else "--only backup"
    upkeep = user.type(f"upkeep run {repairs_nothing} --only doctor")
    if cause is lose_state:  # it does not look at a cluster of which it has no records
        assert upkeep.code == 2 and "state import" in upkeep.text
        return
    assert upkeep.code == 1
    problems = upkeep.text.rpartition(" you:\n")[2]
    assert advice.suggestions(problems, complete=is_repaired)[:1] == commands, problems
    screen = user.type(f"doctor --details --out {tmp_path}/report.md").text
    report = (tmp_path / "report.md").read_text()
    assert words(remedy) in words(report) and "What to do:** Next step" not in report
    assert not SINGLE_REPAIR.search(" ".join((said, view, problems, screen, report)))
    expected = expected_of_timer(case, status, diagnosis["next_step"])
    assert expected in user.type("upkeep run --only repair").text


@pytest.mark.parametrize("case", OF_MEMBERS)
def test_doctor_deep_fails_whenever_health_does(begin, case):
    user = begin()
    OF_MEMBERS[case](user)
    assert user.type("doctor --deep").code == 1


@pytest.mark.parametrize("variant", [{}, {"origin": "adopted"}, EXTERNAL], ids=str)
def test_all_are_content_with_a_healthy_cluster(begin, variant):
    user = begin(**variant)
    for command in ("status", "doctor", "doctor --deep", "repair", TIMER):
        assert user.type(command).code == 0, user.transcript[-1]
    assert on_the_dashboard(user)[0] != "bad"


def test_a_member_that_answers_is_healthy_although_another_handshake_is_slow(begin):
    user = begin()
    user.site.stage.network.handshake_seconds = 2.0
    status = user.type("status")
    assert status.code == 0 and "could not be read" not in status.text, status.text


@pytest.mark.parametrize("restarts", [0, 1, 2])
def test_members_that_still_use_the_other_scheme_work(begin, restarts):
    user = begin()
    begin_change(user, restarts)
    assert "3 of 3 voters answer" in user.type("doctor").text, user.transcript[-1]


def test_status_logs_in_to_no_consumer_that_upkeep_has_checked_today(begin, monkeypatch):
    user, looks, look = begin(consumers=True), [], PatroniHost.look
    assert user.type("upkeep run --only certificates").code == 0
    monkeypatch.setattr(PatroniHost, "look", lambda *given: looks.append(1) or look(*given))
    assert user.type("status").code == 0 and not looks
    wait(user, 1.5)
    assert user.type("status").code == 0 and looks
