"""Which cluster files count as older than the one that was applied last."""

from __future__ import annotations

import os
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from etcdpilot.clusterfile.written_settings import settings_of
from etcdpilot.model.spec.cluster_spec import FileText
from etcdpilot.model.state.generations import AppliedFile, Authorship, Generation
from etcdpilot.planning.checks.outdated import (
    MOST_CHANGES,
    after_applying,
    edit_lines,
    missing_edits,
)
from etcdpilot.workflows.change.outdated_copies import is_reverted

NOW = datetime(2030, 1, 7, tzinfo=UTC)
MADE = Authorship("apply", "user", "laptop", NOW)
FIRST = "name: prod\nmembers:\n  - {name: a, host: h1}\n  - {name: b, host: h2}\n"
MOVED = FIRST.replace("h2", "h4")
OPTION = "etcd: {options: {max-txn-ops: 200}}\n"


def applied(*texts: str) -> AppliedFile:
    found = None
    for text in texts:
        found = after_applying(found, settings_of(text), "", MADE)
    assert found is not None
    return found


def needed(text: str, *history: str) -> list[str]:
    return list(edit_lines(missing_edits(settings_of(text), applied(*history))))


def test_an_old_file_needs_all_later_edits_and_keeps_its_own() -> None:
    assert needed(FIRST + "tls: {key: rsa-2048}\n", FIRST, MOVED, MOVED + OPTION) == [
        "- members[b].host: h2",
        "+ members[b].host: h4",
        "+ etcd.options.max-txn-ops: 200",
    ]


def test_a_file_that_lacks_only_an_earlier_change_is_old_too() -> None:
    assert needed(FIRST, FIRST, MOVED, MOVED + OPTION, MOVED)


@pytest.mark.parametrize(
    "text",
    [
        MOVED,
        MOVED + OPTION,
        FIRST.replace("h2", "h5"),
        "# comment\r\nmembers:\r\n- host: h4\r\n  name: b\r\n- {name: a, host: h1}\r\nname: prod\r\n",
        MOVED + "hosts: {ssh: {user: other}}\n",
    ],
)
def test_new_edits_and_other_spellings_are_not_old(text: str) -> None:
    assert needed(text, FIRST, MOVED) == []


def test_taking_back_a_change_before_the_last_ones_is_a_new_edit() -> None:
    later = OPTION + "tls: {key: rsa-2048}\n"
    assert needed(FIRST + later, FIRST, MOVED, MOVED + later) == []


def test_the_login_of_one_machine_does_not_outdate_the_file_of_another() -> None:
    assert needed(FIRST, FIRST, FIRST + "hosts: {ssh: {identity: key}}\n") == []


def test_an_entry_that_was_removed_from_a_list_does_not_return_with_a_new_one() -> None:
    before, after, own = (
        f"{FIRST}backup: {{encrypt-to: [{keys}]}}\n" for keys in ("k1, k2", "k1", "k1, k2, k3")
    )
    assert needed(own, before, after) == ["- backup.encrypt-to[k2]"]


def test_a_file_from_before_all_remembered_changes_is_still_old() -> None:
    history = [MOVED + OPTION.replace("200", str(each)) for each in range(2 * MOST_CHANGES)]
    history.append(f"{history[-1]}tls: {{key: rsa-2048}}\n")
    assert len(applied(FIRST, *history).changes) == MOST_CHANGES
    assert needed(FIRST, FIRST, *history)


def test_settings_that_may_be_secret_are_neither_recorded_nor_shown() -> None:
    secrets = (
        "token: s3cret\nupkeep: {notify: {webhook: 'https://x/s3cret'}}\n"
        "hosts: {service: {settings: {Environment: A=s3cret}}}\n"
        "tls: {signer: {command: [sign, s3cret]}}\nbackup: {endpoint: 'https://a:s3cret@x'}\n"
    )
    assert "s3cret" not in repr(applied(FIRST, FIRST + secrets))
    assert len(needed(FIRST, FIRST, FIRST + secrets)) == 5


def test_a_generation_includes_its_ancestors_also_forgotten_ones_but_no_sibling() -> None:
    own = Generation(10, "own", MADE, ancestors=("eight", "nine"))
    assert own.includes(Generation(9, "nine", MADE)) and own.includes(Generation(2, "two", MADE))
    assert not any(own.includes(Generation(number, "other", MADE)) for number in (9, 10, 11))


def clone_with(folder: Path, *commits: tuple[str, int]) -> FileText:
    """Each is a text, and the hours from the last `apply` until its commit."""
    path = folder / "clusters" / "cluster.yaml"
    path.parent.mkdir()
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", "-C", str(folder)]
    subprocess.run([*git, "init", "-q"], check=True)
    for text, hours in commits:
        path.write_text(text)
        at = {"GIT_COMMITTER_DATE": (NOW + timedelta(hours=hours)).isoformat()}
        subprocess.run([*git, "add", "."], check=True)
        subprocess.run([*git, "commit", "-qm", "edit"], check=True, env=os.environ | at)
    return FileText(str(path), FIRST)


@pytest.mark.parametrize(
    ("commits", "is_on_purpose"),
    [
        ([(FIRST, -9), (MOVED, -1), (FIRST, 1)], True),
        ([(FIRST, -9), (MOVED, 1), (FIRST, 2)], True),
        ([(FIRST, -9), (MOVED, -1)], True),  # not committed yet
        ([(FIRST, -9)], False),
        ([(FIRST, -9), (FIRST + OPTION, 1)], False),
        ([(MOVED, -20), (FIRST, -9)], False),  # it has not pulled the way back to h4
    ],
)
def test_the_history_of_git_tells_a_revert_from_a_missing_pull(
    tmp_path: Path, commits: list[tuple[str, int]], is_on_purpose: bool
) -> None:
    assert is_reverted(clone_with(tmp_path, *commits), applied(FIRST, MOVED)) is is_on_purpose
