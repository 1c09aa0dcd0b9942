"""Every command prints nothing but JSON for `-o json`, whether it succeeds or fails."""

import shlex
from itertools import chain

import click
import pytest

from etcdpilot.libs.envelope.signatures import new_signing_key
from lab.generators.simulate.actions import edit, fault
from lab.generators.simulate.sequence import progress
from lab.generators.simulate.sharing import edit_keys
from tests.support.commands_by_output import (
    IN_KUBERNETES,
    LOCAL,
    SIMULATED,
    WITHOUT_JSON,
    documents_in,
    every_command,
)

COMMANDS = {name: x for name, x, _ in every_command() if not isinstance(x, click.Group)}
WITH_JSON = (*SIMULATED, *LOCAL, *IN_KUBERNETES)


def prepare(user, step):
    match step:
        case "!run_timers":
            user.world.run_timers()
        case "!edit_option":
            edit(user, "option", 1)
        case "!name_store":
            edit_keys(user, 0)
        case "!encrypt":
            with user.site.editing() as document:
                document["backup"]["encrypt-to"] = [document["backup"]["recovery-key"]]
        case "!sign":
            user.site.sign_requests()
        case "!lose_state":
            user.site.lose_local_state()
        case "!lose_keys":
            for key in user.site.state.glob("authorities/*.key"):
                key.unlink()
        case "!lose_two":
            fault(user, "lose", 0)
            fault(user, "lose", 1)
        case "!damage_all":
            for number in range(3):
                fault(user, "damage", number)


def files_of(site):
    paths = (x for x in site.home.rglob("*") if x.name not in ("lock", "lock.json", ".writing"))
    return {path: path.read_bytes() for path in paths if path.is_file()}


def test_every_command_is_run_with_json_or_has_a_reason_to_print_none():
    """See tests/support/commands_by_output.py."""
    assert sorted(chain(WITH_JSON, *WITHOUT_JSON.values())) == sorted(COMMANDS)


@pytest.mark.parametrize("name", SIMULATED)
def test_a_command_prints_json_and_its_dry_run_changes_nothing(begin, name):
    *steps, last = SIMULATED[name]
    user = begin(**({"tls": "requested"} if "!request_certificates" in steps else {}))
    site = user.site
    places = {
        "home": site.home,
        "signer": new_signing_key()[1],
        "etcd": site.root / "etcd",
        "signed": shlex.join(site.signed_files),
    }
    for step in steps:
        if step.startswith("!"):
            prepare(user, step)
        else:
            site.must(*shlex.split(step.format(**places)))
    words = [*shlex.split(last.format(**places)), "-o", "json"]
    if any("--dry-run" in each.opts for each in COMMANDS[name].params):
        before = files_of(site), progress(user)
        dry = site.run([*words, "--dry-run"])
        assert dry.code == (name == "repair"), dry.text
        assert len(documents_in(dry.out)) == 1 and not dry.events("started")
        assert {path for path, _ in files_of(site).items() ^ before[0].items()} == set()
        assert progress(user) == before[1]
    user.announce(name, ())
    result = site.run(words)
    assert result.code == 0, result.text
    assert documents_in(result.out)


def test_a_mistake_on_the_command_line_and_a_missing_file_are_errors_in_json(begin):
    site = begin().site
    for name in WITH_JSON:
        mistakes = [["--timeout", "never"] if name != "operator request" else []]
        if any("--file" in each.opts for each in COMMANDS[name].params):
            mistakes.append(["-f", "missing.yaml"])
        for mistake in mistakes:
            result = site.run([*name.split(), "-o", "json", *mistake])
            (document,) = documents_in(result.out)
            assert document["error"]["exit_code"] == result.code == 2, result.text
            assert "-o" not in document["error"]["what"].split(), result.text


def test_a_change_that_is_refused_or_fails_ends_with_an_error_in_json(begin):
    user = begin()
    fault(user, "lose", 0)
    for command in ("restart", "member remove etcd-1", "defrag --all", "logs etcd-0"):
        result = user.site.run(["-o", "json", *command.split()])
        assert documents_in(result.out)[-1]["error"]["exit_code"] == result.code > 1


@pytest.mark.parametrize("command", ["member add etcd-3 192.0.2.13", "member remove etcd-2"])
def test_what_is_left_to_do_by_hand_stays_out_of_the_json(begin, command):
    user = begin(origin="external", tls="off")
    result = user.site.run([*command.split(), "-o", "json"])
    assert result.code == 0 and documents_in(result.out)[0]["changes"]
    assert len(result.text) > len(result.out)


def test_the_options_of_a_member_to_start_by_hand_are_in_the_json(begin):
    site = begin(origin="external", tls="off").site
    result = site.run(["member", "add", "etcd-3", "192.0.2.13", "-o", "json"])
    event = documents_in(result.out)[-1]
    assert event["host"] == "192.0.2.13"
    assert event["options"]["name"] == "etcd-3"
    assert all(f"--{name}={value}\n" in result.text for name, value in event["options"].items())


def test_the_simulated_user_reads_the_documents_that_json_has(begin):
    user = begin()
    fault(user, "lose", 0)

    def printed(command):
        return documents_in(user.site.run([*command.split(), "-o", "json"]).out)[-1]

    removal = "member remove etcd-1"
    assert user.type(removal).error == printed(removal)["error"]
    shown = user.type("doctor").documents
    assert [shown.problems[0] | shown.recipes[0], *shown.problems[1:]] == printed("doctor")[
        "findings"
    ]
