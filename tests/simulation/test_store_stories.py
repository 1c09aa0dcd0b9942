"""Rare orders of events in the life of a store, judged by the model of `tests/store_life`."""

import pytest

from tests.store_life import events, losses
from tests.store_life.life import KILLED, Life
from tests.store_life.model import STORES
from tests.store_life.sequence import LONGEST_WAIT, Sequence
from tests.store_life.simulated import simulated_hosts


@pytest.fixture
def life():
    """Begin with a cluster that has one backup. No command is killed."""
    sequence = Sequence(1, (), is_encrypted=True)
    with simulated_hosts() as hosts, hosts.fresh(sequence):
        life = Life(hosts, sequence)
        life.draw_kill = lambda latest: 0
        life.describe_site()
        life.build_cluster()
        events.save(life)
        yield life
    print(life.story)


def test_a_backup_from_a_clone_that_has_missed_a_restore_brings_a_lost_site_back(life):
    life.site.clone = events.clone_of(life.site)
    events.restore(life)
    events.outdated_clone(life)
    saved = life.keys()
    losses.lose_site(life)
    assert life.keys() == saved


def test_the_snapshot_before_a_rotation_can_be_the_first_encrypted_backup(life):
    losses.start_empty(life)
    events.rotate_ca(life)
    assert life.stores.backups(life.site.cluster, "first")[-1].is_signed


def test_a_clone_that_lacks_only_the_new_retention_of_a_change_deletes_nothing(life):
    life.site.backup["recovery-key"] = life.new_key()
    life.site.clone = events.clone_of(life.site)
    life.chance.choice = lambda choices: choices[-1]
    events.outdated_clone(life)
    assert len(life.stores.backups(life.site.cluster, *STORES)) == 2


def test_a_base_that_a_gap_has_cancelled_does_not_write_into_the_next_one(life):
    events.record(life)
    segment = life.stores.segments(life.site.cluster, *STORES)[1]
    for file in life.stores.files_of(segment, *STORES):
        life.stores.damage(file, b"cut")
    life.hosts.pass_time(LONGEST_WAIT)
    events.record(life)
    for backup in life.stores.backups(life.site.cluster, *STORES):
        assert life.run(f"backup verify {backup.name}").code == 0


@pytest.mark.parametrize("by_name", [False, True])
def test_a_killed_restore_without_the_state_is_finished_by_the_same_command(life, by_name):
    saved, (backup,) = life.keys(), life.stores.backups(life.site.cluster, *STORES)
    life.hosts.wipe(life.site)
    losses.forget_state(life)
    line = f"restore {backup.name if by_name else 'latest'} --without-state --yes-i-mean prod"
    assert life.run(line, killed_at="configure").code == KILLED
    life.must(line)
    assert life.keys() == saved


def test_the_state_of_a_lineage_is_taken_over_although_its_manifests_are_unreadable(life):
    for file in list(life.stores.files.values()):
        if file.kind == "manifest":
            life.stores.damage(file, b"")
    events.other_cluster(life)
    losses.lose_state(life)
    assert life.site.ca_key == life.site.cluster.ca_keys[-1]


def test_an_accepted_loss_of_unknown_ownership_leaves_no_mark_in_the_store(life):
    for file in list(life.stores.files.values()):
        if file.kind == "manifest":
            life.stores.damage(file, b"")
    losses.start_empty(life)
    events.save(life)
    assert life.run("backup verify").code == 1
    life.must("backup verify --repair")
    life.must("backup verify")
    assert not list(life.hosts.home.rglob("*.lost"))


@pytest.mark.parametrize("is_named", [False, True])
def test_a_site_that_returns_with_a_state_from_before_a_restore_owns_later_backups(life, is_named):
    events.restore(life)
    events.save(life)
    *earlier, newest = life.stores.backups(life.site.cluster, *STORES)
    for store in STORES:
        first = min((life.hosts.home / store).rglob("*.state"))
        for file in life.stores.files.values():
            if (file.kind, file.store) == ("state", store) and not file.name.endswith(first.name):
                life.stores.damage(file, b"")
    life.hosts.wipe(life.site)
    losses.forget_state(life)
    lineage = f"--lineage {life.site.cluster.lineage}" if is_named else ""
    life.must(f"restore latest {lineage} --trust-state-copy --yes-i-mean prod")
    verified = life.run("backup verify -o json").document
    assert {each.name for each in (*earlier, newest)} <= {each["name"] for each in verified}
