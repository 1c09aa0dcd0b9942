"""The format number of the state, on each kind of store. An older one is converted by the first
change, and a higher one is refused."""

import base64
import hashlib
import json

import pyrage
import pytest

from etcdpilot.libs.envelope.age_keys import recipient_of
from etcdpilot.libs.envelope.sealed_streams import with_passphrase
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.export import payload_of
from etcdpilot.state.format_versions import FORMAT
from etcdpilot.state.store import ELSEWHERE
from lab.generators.simulate import sharing
from lab.generators.simulate.actions import lose_state
from lab.generators.simulate.health import why_unhealthy
from lab.support.paths import TESTS
from tests.simulation.story_steps import must

NEWER = json.dumps({"format": FORMAT + 1}).encode()
PASSPHRASE = "correct horse battery staple"
PAUSED = (TESTS / "unit/state/stored/unfinished/paused.json").read_bytes()


class Records:
    """Reads and writes the store of a state directly, as another release would."""

    def __init__(self, user):
        must(user, "status")  # it opens the store
        self.user, self.store = user, StateFolder(user.site.state).store
        self.forget = self.store.forget if ELSEWHERE else lambda: None

    def read(self, *names):
        self.forget()
        return [self.store.read(name) for name in names]

    def write(self, name, content):
        self.store.update(name, lambda _: content)


@pytest.fixture(params=["directory", "shared store", "Secret"])
def records(request, begin):
    user = begin(in_pods=True) if request.param == "Secret" else begin(members=1)
    if request.param == "shared store":
        sharing.edit_keys(user, 0)
        must(user, "state share")
    return Records(user)


def assert_refused(user, command, code=3):
    text = " ".join(must(user, command, code).split())
    assert "A newer etcdpilot has written the state" in text, text
    assert f"format {FORMAT + 1}" in text and "Upgrade etcdpilot" in text


def test_a_state_with_a_higher_number_is_neither_used_nor_changed(records):
    names = ("format.json", "identity.json", "journal.jsonl", "last-backup.json", "upkeep.json")
    records.write("format.json", NEWER)
    before = records.read(*names)
    for command in ("status", "plan", "apply", "restart", "backup save", "upkeep run", "destroy"):
        assert_refused(records.user, command)
    assert_refused(records.user, "doctor", code=1)
    assert records.read(*names) == before and why_unhealthy(records.user) == ""


def test_an_older_state_is_converted_by_the_first_change_and_by_no_look(records):
    user, names = records.user, ("format.json", "paused.json", "operations.json")
    records.write("format.json", None)
    records.write("paused.json", PAUSED)
    for command in ("status", "doctor", "plan", "restart --dry-run"):
        user.type(command)
        assert records.read(*names) == [None, PAUSED, None], command
    must(user, "restart")
    number, paused, operations = records.read(*names)
    assert json.loads(number) == {"format": FORMAT} and paused is None
    assert [each["to_resume"] for each in json.loads(operations)] == [["patroni"]]


def newer_copy_of(user):
    """Return the content of an export or a sealed copy, as a later release might write it."""
    files = json.loads(payload_of(StateFolder(user.site.state)))
    assert json.loads(base64.b64decode(files["format.json"])) == {"format": FORMAT}
    newer = base64.b64encode(NEWER).decode()
    return json.dumps(files | {"format.json": newer, "unknown.json": newer}).encode()


def test_an_export_with_a_higher_number_is_not_imported(begin, monkeypatch):
    user = begin(members=1)
    monkeypatch.setenv("ETCDPILOT_PASSPHRASE", PASSPHRASE)
    export = user.site.home / "newer.state"
    export.write_bytes(with_passphrase(newer_copy_of(user), PASSPHRASE))
    lose_state(user)
    assert_refused(user, f"state import {export}")
    assert not (user.site.state / "identity.json").exists()


def test_a_sealed_copy_with_a_higher_number_is_not_passed_over_for_an_older_one(begin):
    user = begin(members=1)
    for _ in range(2):
        must(user, "backup save")
    newest = max(user.site.home.glob("backups/**/*.state"))
    recovery_key = user.site.read()["backup"]["recovery-key"]
    copy = pyrage.encrypt(newer_copy_of(user), [recipient_of(recovery_key)])
    digests = (hashlib.sha256(each).hexdigest()[:8] for each in (newest.read_bytes(), copy))
    newest.rename(newest.with_name(newest.name.replace(*digests))).write_bytes(copy)
    lose_state(user)
    assert_refused(user, f"state take-over --decrypt-with {user.site.home}/recovery.key")
    assert not (user.site.state / "identity.json").exists()
