"""Editing a cluster file changes only the characters that have to change."""

from __future__ import annotations

import difflib
from pathlib import Path

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from etcdpilot.clusterfile.edit import (
    add_member,
    move_member,
    remove_member,
    remove_schedule,
    set_backup,
    set_host,
    set_member,
    set_version,
)
from etcdpilot.clusterfile.load import load
from etcdpilot.files.user_files import read_text
from etcdpilot.libs.yaml_text import Setting
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.backup.backup_schedule import end_schedule
from etcdpilot.workflows.change.change_interface import CurrentFile
from lab.support.extent import examples

FLOW = """\
# our cluster \U0001f4a1
name:   prod      # spaces stay
etcd: { version: 3.5.30,  source: {directory: /opt/etcd} }

members:
  # the first rack
  - {name: etcd-0, host: 192.0.2.10}   # cold
  - { name: etcd-1,   host: '192.0.2.11' }

  # the second rack
  - {name: etcd-2, host: "192.0.2.12", zone: b}
# what follows the members stays below them

backup: {store: s3://bucket/etcd}  # why not
"""
BLOCK = """\
name: prod
etcd:
  version: '3.5.30'   # pinned
  source:
    directory: /opt/etcd
members:
- name: etcd-0        # cold
  # where it lives
  host: 192.0.2.10

- name: etcd-1
  host: 192.0.2.11
  ssh:
    user: root
# end
"""
ONE_LINE = "{name: x, etcd: {version: 3.5.30, source: wheel}, members: [{name: a, host: h1}, {name: b, host: h2}]}"


def changes(before: str, after: str) -> list[str]:
    lines = difflib.unified_diff(before.splitlines(), after.splitlines(), lineterm="", n=0)
    return [line for line in lines if not line.startswith(("---", "+++", "@@"))]


def names(text: str) -> list[str]:
    return [member.name for member in load(text).spec.members]


def test_a_new_member_is_written_in_the_style_of_the_last_one() -> None:
    new: dict[str, Setting] = {"name": "etcd-3", "host": "192.0.2.13", "ssh": {"port": 2222}}
    assert changes(FLOW, add_member(FLOW, new)) == [
        "+  - {name: etcd-3, host: 192.0.2.13, ssh: {port: 2222}}"
    ]
    assert changes(BLOCK, add_member(BLOCK, new)) == [
        "+- name: etcd-3",
        "+  host: 192.0.2.13",
        "+  ssh: {port: 2222}",
    ]
    assert names(add_member(FLOW, new)) == ["etcd-0", "etcd-1", "etcd-2", "etcd-3"]
    assert add_member(ONE_LINE, {"name": "c", "host": "h3"}).endswith(
        ", {name: b, host: h2}, {name: c, host: h3}]}"
    )


def test_removing_a_member_deletes_only_its_lines() -> None:
    assert changes(FLOW, remove_member(FLOW, "etcd-1")) == [
        "-  - { name: etcd-1,   host: '192.0.2.11' }"
    ]
    assert changes(FLOW, remove_member(FLOW, "etcd-2")) == [
        '-  - {name: etcd-2, host: "192.0.2.12", zone: b}'
    ]
    assert changes(BLOCK, remove_member(BLOCK, "etcd-0")) == [
        "-- name: etcd-0        # cold",
        "-  # where it lives",
        "-  host: 192.0.2.10",
    ]
    assert names(remove_member(ONE_LINE, "a")) == ["b"]
    assert names(remove_member(ONE_LINE, "b")) == ["a"]


def test_local_members_keep_their_ports_when_another_one_is_removed() -> None:
    members = "members: [{name: a}, {name: b}, {name: c, client-port: 4000}, {name: d}]\n"
    before = f"name: dev\nhosts: {{kind: local}}\n{members}"
    after = load(remove_member(before, "b")).spec.members
    assert after == tuple(each for each in load(before).spec.members if each.name != "b")
    assert "{name: c, client-port: 4000, peer-port: 2384}" in remove_member(before, "b")


@pytest.mark.parametrize("end", ["", ","])
def test_removing_a_member_of_a_list_in_brackets_keeps_the_comments_of_the_others(end: str) -> None:
    text = f"""\
name: prod
etcd: {{version: 3.5.30}}
members: [
  # the first rack
  {{name: a, host: h1}},  # cold, dark
  {{name: b, host: h2}},
  # the second rack
  {{name: c, host: h3}}{end}
]
"""
    assert changes(text, remove_member(text, "a")) == [
        "-  {name: a, host: h1},  # cold, dark",
        "+  # cold, dark",
    ]
    assert changes(text, remove_member(text, "b")) == ["-  {name: b, host: h2},"]
    without_last = remove_member(text, "c")
    assert "# cold, dark" in without_last and "# the second rack" in without_last
    assert remove_member(remove_member(text, "b"), "c").count("#") == 3


def test_a_changed_host_keeps_its_quotes_and_comments() -> None:
    assert changes(FLOW, set_member(FLOW, "etcd-2", "host", "192.0.2.99")) == [
        '-  - {name: etcd-2, host: "192.0.2.12", zone: b}',
        '+  - {name: etcd-2, host: "192.0.2.99", zone: b}',
    ]
    assert changes(BLOCK, set_member(BLOCK, "etcd-0", "host", "db.example.com")) == [
        "-  host: 192.0.2.10",
        "+  host: db.example.com",
    ]


def test_a_file_that_begins_with_a_byte_order_mark_can_be_edited(tmp_path: Path) -> None:
    path = tmp_path / "cluster.yaml"
    path.write_text(FLOW, "utf-8-sig")
    assert set_member(read_text(path), "etcd-0", "host", "192.0.2.99").startswith("# our cluster")


def test_the_retired_member_is_written_as_text_and_can_be_removed_again() -> None:
    for before in (FLOW, BLOCK, ONE_LINE):
        name = names(before)[0]
        noted = set_member(before, name, "retire", "12345678")
        assert 'retire: "12345678"' in noted  # without quotes, YAML reads a number
        assert load(noted).spec.member(name).retire == "12345678"
        assert set_member(noted, name, "retire", None) == before


def test_removing_a_missing_key_changes_nothing() -> None:
    assert set_member(FLOW, "etcd-0", "retire", None) == FLOW


def test_a_new_version_replaces_the_old_one_or_is_added() -> None:
    assert changes(BLOCK, set_version(BLOCK, "3.5.33")) == [
        "-  version: '3.5.30'   # pinned",
        "+  version: '3.5.33'   # pinned",
    ]
    local = "name: dev\nhosts: {kind: local}\nmembers: [{name: a}]"
    assert set_version(local, "3.5.33") == local + "\netcd: {version: 3.5.33}\n"


def test_windows_line_endings_are_kept() -> None:
    text = BLOCK.replace("\n", "\r\n")
    assert "\n" not in add_member(text, {"name": "c", "host": "h3"}).replace("\r\n", "")


def test_an_edit_that_gives_an_invalid_file_is_refused() -> None:
    with pytest.raises(SpecError) as caught:
        add_member(FLOW, {"name": "etcd-0", "host": "192.0.2.13"})
    assert "members[3].name" in str(caught.value)
    with pytest.raises(SpecError, match=r"members\[0\].host"):
        set_member(FLOW, "etcd-0", "host", "$(id)")
    with pytest.raises(SpecError, match=r"etcd\.version"):
        set_version(FLOW, "newest")


def test_an_invalid_file_is_not_edited() -> None:
    with pytest.raises(SpecError, match="not a key here"):
        add_member(FLOW + "nonsense: 1\n", {"name": "c", "host": "h3"})


@pytest.mark.parametrize(
    ("entry", "host", "after"),
    [
        ("{name: a, host: 10.0.0.1}", "10.0.0.9", "{name: a, host: 10.0.0.9}"),
        ("{name: a, host: 10.0.0.1, address: localhost}", "10.0.0.1", "{name: a, host: 10.0.0.1}"),
        (
            "{name: a, host: 10.0.0.1, address: 192.168.0.1}",
            "192.168.0.9",
            "{name: a, host: 10.0.0.1, address: 192.168.0.9}",
        ),
    ],
)
def test_a_member_that_moves_keeps_the_address_to_log_in_if_etcd_has_another_one(
    entry: str, host: str, after: str
) -> None:
    text = "name: x\netcd: {version: 3.5.30}\nmembers:\n  - "
    moved = move_member(f"{text}{entry}\n", "a", host)
    assert moved == f"{text}{after}\n"


def test_an_unknown_member_or_the_only_one_cannot_be_removed() -> None:
    with pytest.raises(SpecError, match="no member 'zz'"):
        remove_member(FLOW, "zz")
    with pytest.raises(SpecError, match="only member"):
        remove_member("name: dev\nhosts: {kind: local}\nmembers: [{name: a}]\n", "a")


def test_a_file_that_cannot_be_edited_safely_is_not_changed() -> None:
    shared = "members:\n  - &m {name: a, host: h1, ssh: &s {user: x}}\n  - {name: b, host: h2, ssh: *s}\n"
    text = "name: x\netcd: {version: 3.5.30, source: wheel}\n" + shared
    with pytest.raises(SpecError, match="etcdpilot cannot edit"):
        remove_member(text, "a")  # b uses an anchor that would be removed with a


def test_an_edit_that_an_alias_makes_impossible_does_not_blame_the_file() -> None:
    """The parser reports the position of the anchor for an alias, so the text in between would be
    there twice."""
    text = """\
name: prod
etcd: {version: 3.5.30, options: &limits {snapshot-count: 5000}}
members:
- {name: a, host: h1}
- name: b
  host: h2
  options: *limits
"""
    with pytest.raises(SpecError, match="in a way that etcdpilot cannot edit"):
        remove_member(text, "b")


@settings(max_examples=examples(100), deadline=None)
@given(
    st.lists(st.integers(0, 8), min_size=1, max_size=12), st.sampled_from([FLOW, BLOCK, ONE_LINE])
)
def test_any_sequence_of_added_and_removed_members_gives_the_expected_file(
    moves: list[int], text: str
) -> None:
    wanted = names(text)
    for move in moves:
        name = f"new-{move}"
        if name in wanted:
            text = remove_member(text, name)
            wanted.remove(name)
        else:
            text = add_member(text, {"name": name, "host": f"203.0.113.{move + 1}"})
            wanted.append(name)
        assert names(text) == wanted


def test_removing_an_added_member_restores_the_file() -> None:
    for text in (FLOW, BLOCK, ONE_LINE):
        assert remove_member(add_member(text, {"name": "new", "host": "h9"}), "new") == text
        spec: ClusterSpec = load(text).spec
        assert (
            load(remove_member(add_member(text, {"name": "new", "host": "h9"}), "new")).spec == spec
        )


OPTIONS = """\
name: prod
etcd:
  version: 3.5.37
  source: {directory: /opt/etcd}
  options:
    experimental-compaction-batch-limit: 500   # small steps
    experimental-initial-corrupt-check: true
    max-txn-ops: 256  # as before
hosts: {kind: local}
members:
  - {name: a, client-port: 1, peer-port: 2, options: {experimental-watch-progress-notify-interval: 5s}}
"""


def test_an_upgrade_renames_the_options_in_the_file_and_keeps_comments():
    assert changes(OPTIONS, set_version(OPTIONS, "3.6.18")) == [
        "-  version: 3.5.37",
        "+  version: 3.6.18",
    ]
    assert changes(OPTIONS, set_version(OPTIONS, "3.7.5")) == [
        "-  version: 3.5.37",
        "+  version: 3.7.5",
        "-    experimental-compaction-batch-limit: 500   # small steps",
        "-    experimental-initial-corrupt-check: true",
        "+    compaction-batch-limit: 500   # small steps",
        '+    feature-gates: "InitialCorruptCheck=true"',
        "-  - {name: a, client-port: 1, peer-port: 2, options: {experimental-watch-progress-notify-interval: 5s}}",
        "+  - {name: a, client-port: 1, peer-port: 2, options: {watch-progress-notify-interval: 5s}}",
    ]


def test_a_downgrade_restores_the_former_names_of_options():
    there = set_version(OPTIONS, "3.7.5")
    again = set_version(there, "3.5.37")
    assert "experimental-initial-corrupt-check:" in again and "feature-gates" not in again
    assert "experimental-compaction-batch-limit: 500   # small steps" in again


@pytest.mark.parametrize(
    "gates",
    [
        "[InitialCorruptCheck=true, CompactHashCheck=true]",
        "\n      - InitialCorruptCheck=true\n      - CompactHashCheck=true",
    ],
)
def test_feature_gates_in_a_list_survive_an_upgrade_and_a_downgrade(gates: str):
    listed = OPTIONS.replace("3.5.37", "3.6.10").replace(
        "experimental-initial-corrupt-check: true", f"feature-gates: {gates}"
    )
    options = dict(load(set_version(listed, "3.7.5")).spec.members[0].options)
    assert options["feature-gates"] == "InitialCorruptCheck=true,CompactHashCheck=true"
    before = dict(load(set_version(listed, "3.5.37")).spec.members[0].options)
    assert before["experimental-initial-corrupt-check"] == "true"


def test_an_upgrade_is_refused_if_the_release_lacks_an_option_in_the_file():
    served = OPTIONS.replace("max-txn-ops: 256", "enable-v2: true")
    with pytest.raises(SpecError) as refused:
        set_version(served, "3.6.18")
    assert "enable-v2" in str(refused.value.problems[0])


@pytest.mark.parametrize("text", [FLOW, BLOCK])
def test_a_new_member_can_have_extra_names(text: str) -> None:
    names = ("etcd.example", "10.0.0.9")
    member: dict[str, Setting] = {"name": "etcd-9", "host": "192.0.2.19", "extra-names": names}
    assert load(add_member(text, member)).spec.member("etcd-9").extra_names == (
        "etcd.example",
        "10.0.0.9",
    )


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("", "backup: {schedule: daily, keep: {daily: 14}}\n"),
        ("backup:\n", "backup: {schedule: daily, keep: {daily: 14}}\n"),
        (
            "backup: {keep: {last: 3}, store: /srv}  # here\n",
            "backup: {store: /srv, schedule: daily, keep: {daily: 14}}  # here\n",
        ),
        (
            "backup:\n  keep:\n    last: 3\n  schedule: 6h  # often\n",
            "backup:\n  schedule: daily  # often\n  keep: {daily: 14}\n",
        ),
        (
            "backup:\n  keep:\n    last: 3\n",
            "backup:\n  schedule: daily\n  keep: {daily: 14}\n",
        ),
    ],
)
def test_a_backup_schedule_is_written_into_every_form_of_the_section(
    before: str, after: str
) -> None:
    start = "name: prod\netcd: {version: 3.5.37}\nmembers: [{name: a, host: 192.0.2.1}]\n"
    settings: dict[str, Setting] = {"schedule": "daily", "keep": {"daily": 14}}
    assert set_backup(start + before, settings) == start + after


async def test_a_removed_schedule_leaves_the_comments_of_that_on_members(tmp_path: Path) -> None:
    """The members had the same schedule, which they keep."""
    text = (
        "name: prod\netcd: {version: 3.5.37}\nmembers: [{name: a, host: 192.0.2.1}]\nbackup:\n"
        "  schedule: daily\n  on-members:\n    directory: /srv/etcd  # the large disk\n    keep: 3\n"
    )
    edit = end_schedule(here=True, on_members=False)
    current = CurrentFile(tmp_path / "c.yaml", text, load(text).spec, StateFolder(tmp_path / "s"))
    assert changes(text, await edit(current)) == ["-  schedule: daily", "+    schedule: daily"]


def test_a_removed_schedule_leaves_the_other_settings_for_backups() -> None:
    start = "name: prod\netcd: {version: 3.5.37}\nmembers: [{name: a, host: 192.0.2.1}]\n"
    assert remove_schedule(start) == start
    assert remove_schedule(f"{start}backup: {{schedule: daily}}\n") == start
    kept = f"{start}backup:\n  keep: {{daily: 14}}  # two weeks\n"
    assert remove_schedule(f"{kept}  schedule: daily\n") == kept
    assert remove_schedule(kept) == kept
    there = f"{start}backup: {{on-members: {{schedule: daily}}}}\n"
    assert remove_schedule(there) == there
    assert remove_schedule(there, "on-members") == start


@pytest.mark.parametrize(
    ("host", "bound"), [("10.0.0.9", ["10.0.0.9", "127.0.0.1"]), ("new.test", ["0.0.0.0"])]
)
@pytest.mark.parametrize(
    ("move", "key"),
    [(set_host, "host"), (move_member, "host"), (move_member, "host: login.test\n    address")],
    ids=["replaced", "moved", "address"],
)
def test_the_urls_of_a_member_follow_it_to_its_new_host(host, bound, move, key) -> None:
    text = (
        f"name: prod\netcd: {{version: 3.5.30}}\nmembers:\n  - name: a\n    {key}: 10.0.0.1\n"
        "    listen-client-urls:\n      - https://10.0.0.1:2379\n      - https://127.0.0.1:2379\n"
        "    advertise-client-urls: [https://10.0.0.1:2379]\n"
    )
    member = yaml.safe_load(move(text, "a", host))["members"][0]
    assert member["listen-client-urls"] == [f"https://{each}:2379" for each in bound]
    assert member["advertise-client-urls"] == [f"https://{host}:2379"]
