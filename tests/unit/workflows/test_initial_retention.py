"""New cluster files limit the number of backups, and existing ones keep their meaning."""

import pytest

from etcdpilot.clusterfile.edit import remove_schedule, set_backup
from etcdpilot.clusterfile.load import load
from etcdpilot.clusterfile.write import init_file, pods_file
from etcdpilot.model.errors import SpecError
from etcdpilot.state.directory import StateFolder, state_root
from etcdpilot.state.schedules import expects_backups
from etcdpilot.workflows.context.initial_retention import with_retention

EXISTING = "name: shop\netcd: {version: 3.6.18}\nmembers: [{name: a, host: 192.0.2.1}]\n"
ON_HOSTS = init_file(["192.0.2.1"], name="shop", version="3.6.18")
IN_PODS = pods_file("db", name="shop", version="3.6.18", context="", image="")


@pytest.mark.parametrize("text", [ON_HOSTS, IN_PODS], ids=["hosts", "pods"])
def test_a_new_file_has_a_retention_and_asks_for_backups_once_it_has_a_store(text, tmp_path):
    wanted = load(text).spec
    assert wanted.backup.keep.monthly == 12
    assert not expects_backups(wanted, StateFolder(tmp_path))
    edited = load(text.replace("backup:\n", "backup:\n  store: /srv/backups\n")).spec
    assert expects_backups(edited, StateFolder(tmp_path))


def test_existing_files_keep_their_meaning(tmp_path):
    assert load(EXISTING + "backup: {schedule: daily}").spec.backup.keep is None
    only_retention = load(EXISTING + "backup: {keep: {daily: 14}}").spec
    assert expects_backups(only_retention, StateFolder(tmp_path))


def test_an_adoption_gets_no_retention_that_would_delete_existing_backups(tmp_path):
    assert load(with_retention(EXISTING, "shop", tmp_path)).spec.backup.keep
    (StateFolder(state_root(tmp_path, "shop")).backups / "shop").mkdir(parents=True)
    assert with_retention(EXISTING, "shop", tmp_path) == EXISTING


@pytest.mark.parametrize(
    ("section", "days"),
    [("backup: {store: /srv/b}\n", 7), ("backup:\n  store: /srv/b\n  keep:\n    daily: 3\n", 3)],
)
def test_a_section_that_a_script_appends_to_a_new_file_adds_to_its_retention(section, days):
    edited = set_backup(ON_HOSTS + section, {"schedule": "daily"})
    for text in (ON_HOSTS + section, edited, remove_schedule(edited)):
        backup = load(text).spec.backup
        assert backup.store.endswith("/srv/b") and backup.keep.daily == days
    assert edited.count("\nbackup:") == 1


def test_whoever_appends_to_an_edited_section_is_told_to_merge_them():
    with pytest.raises(SpecError) as caught:
        load(ON_HOSTS.replace("daily: 7", "daily: 9") + "backup: {store: /srv/backups}\n")
    assert "move its settings there" in str(caught.value.problems)
