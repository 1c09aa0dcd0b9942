"""A question shows what its answer loses, and the answer covers no more than that."""

import json
import re

import pytest

from etcdpilot.observing.keys import prefix_comparison
from lab.generators.simulate.consent import consent_of
from lab.generators.simulate.drawing import Action
from lab.generators.simulate.sequence import act
from lab.generators.simulate.terminal import Keyboard


def after(user, *actions):
    for action in actions:
        act(user, action)
    return user


def on_terminal(monkeypatch, prompt, answer):
    """Pass the screen to `answer` at each such prompt, and agree to all others."""
    confirm = Keyboard.readline

    def readline(keyboard):
        shown = keyboard.screen.getvalue()
        if prompt not in shown.rpartition("\n")[2]:
            return confirm(keyboard)
        keyboard.screen.write("\n")
        return f"{answer(shown)}\n"

    monkeypatch.setattr(Keyboard, "isatty", lambda _: True)
    monkeypatch.setattr(Keyboard, "readline", readline)


@pytest.mark.parametrize("in_pods", [False, True])
def test_the_question_of_repair_names_the_missing_data_and_the_copies(begin, in_pods):
    user = begin(tls="off", in_pods=in_pods)
    after(user, Action("backup save"), Action("write"), Action("wipe", 1), Action("wipe", 2))
    loss = user.type("repair --yes").error["loss"]
    causes = {each["member"]: each["data"] for each in loss["causes"] if each["path"]}
    assert causes == {"etcd-1": "missing", "etcd-2": "missing"}
    survivor, backup, *_ = loss["copies"]
    assert survivor["name"] == loss["used"] == "etcd-0"
    assert survivor["revision"] > backup["revision"] and backup["age_seconds"] > 0


def test_the_restore_of_an_older_backup_lists_the_newest_one(begin):
    user, names = begin(tls="off"), []

    def listed_backups(name):
        loss = json.loads(user.type(f"restore {name} --dry-run -o json").out)["loss"]
        return [each["name"] for each in loss["copies"] if each["kind"] == "backup"]

    for _ in range(3):
        after(user, Action("write"), Action("backup save"))
        names += listed_backups("latest")
    oldest, _, newest = names
    assert listed_backups(oldest) == [oldest, newest]
    assert "later date, higher revision" in user.type(f"restore {oldest}").text


def test_a_comparison_that_takes_too_long_is_left_to_a_command(begin, monkeypatch):
    user = after(begin(tls="off"), Action("backup save"), Action("write"))
    monkeypatch.setattr(prefix_comparison, "BEST_BYTES_PER_SECOND", 1)
    loss = json.loads(user.type("restore latest --dry-run -o json").out)["loss"]
    (comparison,) = loss["comparisons"]
    assert comparison["counts"] is None and all(each["revision"] for each in loss["copies"])
    assert loss["accepting_writes"] == ["etcd-0", "etcd-1", "etcd-2"]
    result = user.type_literally(tuple(comparison["compare"]["argv"][1:]))
    assert result.code == 0 and "ONLY IN B" in result.text, result.text


def test_an_answer_does_not_cover_a_survivor_that_is_lost_while_it_waits(begin, monkeypatch):
    user = after(begin(tls="off", members=5), *(Action("wipe", each) for each in (2, 3, 4)))
    screens = []

    def answer(shown):
        screens.append(shown)
        act(user, Action("wipe", 1))
        return "n" if screens[1:] else "y"

    on_terminal(monkeypatch, "Continue with this repair?", answer)
    result = user.type("repair --yes")
    assert (result.code, len(screens)) == (3, 2) and not result.events("done"), result.text


def test_a_history_can_be_chosen_although_clients_never_stop_writing(begin, monkeypatch):
    user = after(begin(tls="off"), Action("lose", 1), Action("lose", 2), Action("recover quorum"))
    after(user, Action("return", 2), Action("write"))
    unattended = user.type("repair --yes")
    assert unattended.error["loss"]["accepting_writes"] == ["etcd-0", "etcd-1", "etcd-2"]
    assert "is lost too, even after you have answered" in unattended.text
    screens = []

    def answer(shown):
        screens.append(shown)
        words = ("repair", "--member", "etcd-0")
        user.world.ledger.consent = consent_of(user.world, "repair", words, ())
        for leader in user.world.leaders:
            user.world.write(leader)
        ways = re.split(r"\n  \d\. ", shown.rpartition("\n? ")[2])
        return next(at for at, way in enumerate(ways) if "--member etcd-0" in way)

    on_terminal(monkeypatch, "Type a number", answer)
    result = user.type("repair --yes")
    assert (result.code, len(screens)) == (0, 2), result.text
    assert "you are asked again" in screens[0] and "is lost too" not in screens[0]
    assert "is lost too, even after you have answered" in screens[1]


def test_a_restore_ends_with_its_result_the_way_back_and_the_tasks(begin, monkeypatch):
    monkeypatch.setattr("etcdpilot.workflows.state.lost_site.expects_backups", lambda *_: True)
    user = after(begin(tls="off"), Action("backup save"), Action("write"))
    user.world.ledger.consent = consent_of(user.world, "restore", ("restore", "latest"), ())
    text = user.type("restore latest").text
    parts = ["is restored and verified", "To undo this", "Still to do", "backup save"]
    assert re.findall("|".join(parts), text) == parts, text


def test_a_backup_that_was_taken_by_hand_is_called_outdated_after_a_restore(begin, monkeypatch):
    for module in ("state.lost_site", "change.first_answers"):
        monkeypatch.setattr(f"etcdpilot.workflows.{module}.expects_backups", lambda *_: False)
    user = after(begin(tls="off"), Action("backup save"), Action("write"))
    user.world.ledger.consent = consent_of(user.world, "restore", ("restore", "latest"), ())
    assert "backup save" in user.type("restore latest").text.partition("Still to do")[2]
    doctor = user.type("doctor")
    assert "from before the last restore" in doctor.text and "BAK-001" not in doctor.text
    user.type("backup save")
    assert "last restore" not in user.type("doctor").text


def test_a_restore_that_ends_before_its_summary_leaves_the_tasks_to_the_next(begin, monkeypatch):
    user = after(begin(tls="off"), Action("backup save"), Action("write"))
    user.world.ledger.consent = consent_of(user.world, "restore", ("restore", "latest"), ())
    with monkeypatch.context() as patch:  # its way back stays recorded, as after a kill
        patch.setattr("etcdpilot.workflows.change.way_back_notice.begun", lambda _: True)
        user.type("restore latest")
    text = user.type("restore").text
    assert "Nothing to do" in text and "The revision jumped to" in text, text
