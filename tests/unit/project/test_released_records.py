"""Today's code obeys what a release has stored about its stores, timers and adoptions."""

from __future__ import annotations

import shlex
import shutil
from pathlib import Path

import pytest

from etcdpilot.backups.state_labels import label_of
from etcdpilot.backups.store_interface import SnapshotStore, StoreFailed, StoreMissing
from etcdpilot.libs.snapshot.origins import StateLabel
from etcdpilot.state.directory import StateFolder, state_root
from etcdpilot.state.records import BACKUP_MARKS, COPIED_FOR, LAST_BACKUP, OPERATIONS, TIMER_RUNS
from etcdpilot.state.upkeep_notes import TASKS
from etcdpilot.workflows.backup.restore_plans import known_cluster_ids
from etcdpilot.workflows.change.applied_retention import retention_in_force
from etcdpilot.workflows.context.backup_stores import single_store
from etcdpilot.workflows.context.cluster_file import read_file
from tests.released import inspection
from tests.released.copies import copy_record, moved
from tests.released.program import HERE, releases_with
from tests.unit.project.command_parser import problem


def store_in(folder: Path) -> SnapshotStore:
    wanted, _ = read_file(folder / "cluster.yaml")
    return single_store(wanted, folder / "state")


@pytest.mark.parametrize("release", releases_with("built/state/known-stores.json"))
async def test_the_store_of_a_release_is_known_by_its_id_alone(tmp_path, release):
    copy_record(HERE / release / "built", tmp_path)
    shutil.rmtree(tmp_path / "backups/dev")
    (tmp_path / "state" / LAST_BACKUP.name).unlink()
    (identity,) = (tmp_path / "backups/dev.store").iterdir()
    of_another_disk = identity.rename(identity.with_name("0" * 16))
    with pytest.raises(StoreMissing):
        await store_in(tmp_path).require_usable()
    of_another_disk.rename(identity)
    await store_in(tmp_path).require_usable()
    assert list(identity.parent.iterdir()) == [identity]


@pytest.mark.parametrize("release", releases_with("rehearsal"))
async def test_the_rehearsal_of_a_release_still_only_reads_its_store(tmp_path, release):
    copy_record(HERE / release / "rehearsal", tmp_path)
    shutil.copytree(HERE / release / "built/backups", tmp_path / "backups")
    store = store_in(tmp_path)
    stored, *_ = await store.list("dev/")
    with pytest.raises(StoreFailed, match="rehearsal"):
        await store.delete(stored.name)
    with pytest.raises(StoreFailed, match="rehearsal"):
        await store.put("dev/new.db", b"")


@pytest.mark.parametrize("release", releases_with("built/state/copied-for.json"))
def test_the_copied_state_of_a_release_counts_as_up_to_date(tmp_path, release):
    copy_record(HERE / release / "built", tmp_path)
    wanted, _ = read_file(tmp_path / "cluster.yaml")
    state, recovery_key = StateFolder(tmp_path / "state"), wanted.backup.recovery_key
    (copy,) = tmp_path.glob("backups/dev/*.state")
    assert state.read(COPIED_FOR) == recovery_key != ""
    assert StateLabel.in_name(copy.name) == label_of(state, recovery_key)


@pytest.mark.parametrize("release", releases_with("timers"))
def test_the_timers_of_a_release_have_the_same_units(tmp_path, release):
    """Nothing rewrites the controller's units after an upgrade, so the old ones must suffice.
    `apply` does rewrite the script and the service of a member."""
    files = (HERE / release / "timers").iterdir()
    recorded = {each.name: moved(each.read_text(), tmp_path) for each in files}
    for name in ("etcdpilot-backup-dev.service", "etcdpilot-backup-dev.timer"):
        recorded.pop(name, None)  # nothing writes them; test_watched_timer.py installs them
    for name, text in recorded.items():  # test_timer_caches.py runs with the former cache
        recorded[name] = text.replace(
            "Directory=etcdpilot\n", "Directory=etcdpilot-root\n"
        ).replace("=/var/cache\n", "=/var/cache/etcdpilot-root\n")
    written = inspection.timers(tmp_path)
    for name in ("backup.sh", "etcd-backup.service"):
        del written[name], recorded[name]
    # A unit without it is reported as outdated once Prometheus has a certificate there.
    for_prometheus = "ReadWritePaths=-/etc/prometheus/etcd-dev\n"
    assert {name: text.replace(for_prometheus, "") for name, text in written.items()} == recorded


@pytest.mark.parametrize("release", releases_with("timers"))
def test_the_commands_in_the_units_of_a_release_still_parse(release):
    units = (HERE / release / "timers").glob("etcdpilot-*.service")
    lines = [each.read_text().partition("ExecStart=")[2].splitlines()[0] for each in units]
    assert len(lines) == 3
    assert not any(problem(shlex.split(line)[1:]) for line in lines)


@pytest.mark.parametrize("release", releases_with("adoption"))
def test_the_adoption_of_a_release_has_its_cluster_and_its_open_recovery(tmp_path, release):
    """tests/hosts/test_released_clusters.py finishes it."""
    copy_record(HERE / release / "adoption/controller", tmp_path)
    (file,) = tmp_path.glob("etcdpilot/adopted/*/cluster.yaml")
    wanted, _ = read_file(file)
    state = StateFolder(state_root(file.parent, wanted.name))
    assert file.parent.name.rpartition("-")[2] in known_cluster_ids(state)
    (operation,) = state.read(OPERATIONS)
    assert Path(operation.restore.source.path).is_file()


@pytest.mark.parametrize("release", releases_with("regret"))
def test_the_notes_of_a_released_timer_are_read(tmp_path, release):
    """A note that cannot be decoded counts as missing, so no error would show its loss."""
    copy_record(HERE / release / "regret", tmp_path)
    state = StateFolder(tmp_path / "state")
    assert state.read(TIMER_RUNS).last_run >= state.read(LAST_BACKUP).taken_at
    assert state.read(BACKUP_MARKS)[-1].backup.name == state.read(LAST_BACKUP).name
    assert [each.trouble.code for each in state.read(TASKS).problems] == ["BAK-031"]


@pytest.mark.parametrize("release", releases_with("regret"))
def test_the_retention_that_a_release_has_applied_stays_in_force(tmp_path, release):
    copy_record(HERE / release / "regret", tmp_path)
    file = tmp_path / "cluster.yaml"
    file.write_text(file.read_text().replace("{last: 1}", "{daily: 2}"))
    retention = retention_in_force(read_file(file)[0], StateFolder(tmp_path / "state"), notes=False)
    assert retention.counts == {"last": 1, "daily": 2}
