"""Rare orders of events in the life of a store, judged by the model of `lab/generators/stores`."""

import re

import pytest

from lab.generators.stores import events, forks, losses, older_data, outages, readers, routine
from lab.generators.stores.life import KILLED, Life
from lab.generators.stores.model import FIRST, SECOND, STORES
from lab.generators.stores.restores import restore_target
from lab.generators.stores.retention import DAY, HOUR
from lab.generators.stores.sequence import LONGEST_WAIT, Sequence
from lab.generators.stores.simulated import simulated_hosts
from lab.generators.stores.targets import Target, latest_backup, latest_moment


@pytest.fixture(scope="module")
def hosts():
    with simulated_hosts() as opened:
        yield opened


@pytest.fixture
def life(hosts):
    """Begin with a cluster that has one backup. No command is killed."""
    sequence = Sequence(1, (), is_encrypted=True)
    with hosts.fresh(sequence):
        life = Life(hosts, sequence)
        life.draw_kill = lambda latest: 0
        life.describe_site()
        life.build_cluster()
        routine.save(life)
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
    routine.rotate_ca(life)
    assert life.stores.backups(life.site.cluster, "first")[-1].is_signed


def test_a_clone_that_lacks_only_the_new_retention_of_a_change_deletes_nothing(life):
    life.site.backup["recovery-key"] = life.new_key()
    life.site.clone = events.clone_of(life.site)
    life.chance.choice = lambda choices: choices[-1]
    events.outdated_clone(life)
    assert len(life.stores.backups(life.site.cluster, *STORES)) == 2


def test_a_base_that_a_gap_has_cancelled_does_not_write_into_the_next_one(life):
    routine.record(life)
    segment = life.stores.segments(life.site.cluster, *STORES)[1]
    for file in life.stores.files_of(segment, *STORES):
        life.stores.damage(file, b"cut")
    life.hosts.pass_time(LONGEST_WAIT)
    routine.record(life)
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
    routine.save(life)
    assert life.run("backup verify").code == 1
    life.must("backup verify --repair")
    life.must("backup verify")
    assert not list(life.hosts.home.rglob("*.lost"))


@pytest.mark.parametrize("is_named", [False, True])
def test_a_site_that_returns_with_a_state_from_before_a_restore_owns_later_backups(life, is_named):
    events.restore(life)
    routine.save(life)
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


def save_on_schedule(life):
    life.write()
    life.must("backup save --scheduled", may_delete=True)


def keep_last(life, number):
    life.site.backup["keep"] = {"last": number}
    life.site.write_file()
    life.must("apply --yes --allow-revert")


def lose_hosts_and_state(life):
    life.hosts.wipe(life.site)
    losses.forget_state(life)


def restore_latest(life):
    assert restore_target(life, latest_backup(life, STORES))


def test_a_clone_neither_prunes_production_nor_takes_its_place(life):
    save_on_schedule(life)
    with forks.at_spare_site(life) as production:
        assert forks.restore_beside(life, production)
    life.write()
    life.must("backup save")
    with forks.at_spare_site(life):
        assert life.must("backup list -o json").document["foreign"]
        save_on_schedule(life)
        life.must("backup prune --keep-last 1 --yes", may_delete=True)
    lose_hosts_and_state(life)
    restore_latest(life)
    assert life.counts["event", "question: choose_history"]


def test_a_restored_site_prunes_again_once_the_old_cluster_is_said_to_have_ended(life):
    lose_hosts_and_state(life)
    restore_latest(life)
    routine.end_old_cluster(life)
    save_on_schedule(life)
    life.must("backup prune --keep-last 1 --yes", may_delete=True)
    assert len(life.stores.backups(life.site.cluster, *STORES)) == 1


def test_a_plain_rehearsal_hides_no_later_backup(life):
    forks.plain_rehearsal(life)
    routine.save(life)
    lose_hosts_and_state(life)
    restore_latest(life)


def test_the_questions_tell_a_rehearsal_from_production(life):
    def cluster_in_question(line):
        screen = " ".join(life.run(line).err.split())
        return re.search(r"(the cluster|the rehearsal of) prod on (\S+\w)", screen).groups()

    with forks.at_spare_site(life) as production:
        assert forks.restore_beside(life, production, "--rehearse")
        what, spare_host = cluster_in_question("destroy")
        assert what == "the rehearsal of"
        assert "This was the rehearsal" in life.must("destroy --yes-i-mean prod").out
        assert cluster_in_question("restore latest --rehearse") == (what, spare_host)
    what, host = cluster_in_question("destroy")
    assert what == "the cluster" and host != spare_host


def test_no_command_of_a_rehearsed_cluster_writes_to_a_store(life):
    forks.rehearsal(life, forks.WRITERS)
    assert life.counts["check", "a rehearsal changes no store"] > len(forks.WRITERS)


def test_the_newest_backup_is_kept_and_offered_although_its_clock_was_slow(life):
    with life.wrong_clock(-365 * DAY):
        routine.save(life)
    life.must("backup prune --keep-daily 1 --yes", may_delete=True)
    restore_latest(life)


def test_a_new_machine_with_a_slow_clock_restores_the_newest_backup(life):
    life.hosts.pass_time(DAY)
    routine.save(life)
    lose_hosts_and_state(life)
    with life.wrong_clock(-2 * HOUR):
        restore_latest(life)


def test_doctor_advises_the_recorded_changes_after_an_unconfirmed_restore(life):
    routine.record(life)
    recorded = life.keys()
    lose_hosts_and_state(life)
    losses.read_plan(life)
    assert losses.follow_doctor(life)
    assert life.keys() == recorded


def test_deleted_copies_of_the_state_fail_verify_and_retired_cas_need_consent(life):
    routine.rotate_ca(life)
    life.must("backup save")
    for file in life.stores.copies_of_ca_key(life.site.cluster, *STORES):
        life.stores.damage(file, None)
    assert readers.check_verify(life, STORES)
    lose_hosts_and_state(life)
    restore_latest(life)
    assert life.counts["check", "retired CAs need consent"]


@pytest.mark.parametrize("before", [(), (restore_latest,)], ids=["rotated", "restored_and_rotated"])
def test_an_old_export_brings_no_retired_cas_back(life, before):
    losses.return_with_export(life, [*before, routine.rotate_ca])
    assert life.counts["check", "the present CAs return"]


def test_a_stopped_recorder_does_not_beat_a_newer_snapshot(life):
    routine.record(life)
    routine.save(life)
    assert restore_target(life, latest_moment(life, STORES))
    assert life.counts["event", "question: choose_data"]


def test_an_unmounted_store_is_missing_and_not_empty(life):
    outages.unmount_store(life, FIRST)
    outages.lose_site_and_mounts(life)


@pytest.mark.parametrize("keeps_old", [False, True])
def test_either_recovery_key_brings_the_cas_back_after_a_change(life, keeps_old):
    losses.lose_site_and_key(life, keeps_old=keeps_old)
    assert life.counts["check", "the present CAs return"]


def test_one_run_with_a_fast_clock_deletes_no_recorded_change(life):
    routine.record(life)
    events.compact(life)
    routine.record(life)
    recorded = life.stores.segments(life.site.cluster, *STORES)
    with life.wrong_clock(365 * DAY):
        save_on_schedule(life)
    assert all(life.stores.is_sound(each, FIRST) for each in recorded)


def test_a_scheduled_backup_makes_room_in_a_full_store(life):
    keep_last(life, 4)
    for _ in range(4):
        save_on_schedule(life)
    keep_last(life, 1)
    with outages.full(life, FIRST):
        assert life.stores.is_sound(outages.save_without(life, FIRST), FIRST)


def test_latest_asks_before_it_brings_back_what_a_restore_has_undone(life):
    good = latest_backup(life, STORES).item
    routine.save(life)
    assert restore_target(life, Target(good.name, STORES, good))
    assert "BAK-017" in life.run("restore latest --yes-i-mean prod").err
    lose_hosts_and_state(life)
    restore_latest(life)
    assert life.counts["event", "question: choose_data"]


def test_a_backup_whose_damage_only_its_sha256_shows_displaces_no_other(life):
    life.write()
    life.must("backup save")
    for file in life.stores.files_of(latest_backup(life, STORES).item, *STORES):
        if file.kind == "snapshot":
            life.stores.damage(file, file.content[::-1])
    life.must("backup prune --keep-last 1 --yes", may_delete=True)
    assert len(life.stores.backups(life.site.cluster, *STORES)) == 2


def test_an_empty_successor_leaves_the_files_of_the_lost_cluster_alone(life):
    losses.start_empty(life)
    routine.save(life)
    readers.check_list(life, STORES)
    life.must("backup prune --keep-last 1 --yes", may_delete=True)


def refusal_of(life, words):
    return older_data.require_refusal(life, words, "the restore is refused").err


def test_unread_damage_fills_no_place_of_keep(life):
    for _ in range(3):
        life.write()
        life.must("backup save")
    _, *due = backups = life.stores.backups(life.site.cluster, FIRST)
    for file in life.stores.files_of(due[1], FIRST):
        if file.kind == "snapshot":
            life.stores.damage(file, file.content[::-1])
    life.must("backup prune --keep-last 3 --yes", may_delete=True)
    assert life.stores.backups(life.site.cluster, FIRST) == backups
    assert life.stores.backups(life.site.cluster, SECOND) == due


def test_large_backups_wait_for_a_batch_unless_the_store_is_full(life, monkeypatch):
    monkeypatch.setattr("etcdpilot.planning.commands.kept_backups.CHEAP_BYTES", 0)
    monkeypatch.setattr("etcdpilot.planning.commands.kept_backups.READ_PER_FREED", 0.1)
    keep_last(life, 1)
    for _ in range(3):
        save_on_schedule(life)
    assert len(life.stores.backups(life.site.cluster, FIRST)) == 4
    with outages.full(life, FIRST):
        assert life.stores.is_sound(outages.save_without(life, FIRST), FIRST)


def test_a_restore_from_a_lagging_store_makes_no_fork(life):
    older_data.restore_lagging_store(life)
    assert "stores have newer data" in life.story
    assert not life.must("backup list -o json").document["foreign"]
    readers.export(life, latest_backup(life, STORES))


@pytest.mark.parametrize("with_state", [False, True], ids=["hosts lost", "site lost"])
def test_an_unmounted_store_stops_latest_and_keeps_what_a_restore_has_missed(life, with_state):
    missed = older_data.let_second_store_lag(life)
    older = latest_backup(life, (SECOND,)).item
    older_data.lose(life, with_state=with_state)
    with outages.unmounted(life, FIRST, is_mount_point=True):
        assert older.name in refusal_of(life, "latest")
        assert restore_target(life, Target(older.name, STORES, older))
    assert "separate history" in life.must("kv export /app/ --backup latest").err
    life.must("backup save")
    routine.end_old_cluster(life)
    life.must("backup prune --keep-last 1 --yes", may_delete=True)
    assert life.stores.is_sound(missed, FIRST)


def test_a_backup_from_an_outdated_machine_makes_no_fork_of_a_restore_in_place(life):
    life.site.clone = events.clone_of(life.site)
    life.hosts.wipe(life.site)
    restore_latest(life)
    events.outdated_clone(life)
    lose_hosts_and_state(life)
    restore_latest(life)
    assert not life.counts["event", "question: choose_history"]


@pytest.mark.parametrize("has_clone", [False, True])
def test_undone_data_needs_consent_after_a_second_loss_of_the_site(life, has_clone):
    if has_clone:
        with forks.at_spare_site(life) as production:
            assert forks.restore_beside(life, production)
            routine.save(life)
    older_data.lose_site_twice(life)
    assert life.counts["event", "question: choose_data"]


@pytest.mark.parametrize("damaged", [slice(1), slice(1, None)], ids=["beginning", "end"])
def test_latest_stops_for_a_damaged_recording_that_is_newer(life, damaged):
    routine.record(life)
    for segment in life.stores.segments(life.site.cluster, *STORES)[damaged]:
        older_data.cut(life, segment)
    assert "but is damaged" in refusal_of(life, "latest")
    lose_hosts_and_state(life)
    assert "but is damaged" in refusal_of(life, "latest")


def test_an_accepted_loss_of_an_older_recording_does_not_stop_latest(life):
    routine.record(life)
    older_data.cut(life, latest_moment(life, STORES).item)
    routine.save(life)
    life.must("backup verify --repair")
    lose_hosts_and_state(life)
    restore_latest(life)


def test_an_interrupted_restore_is_continued_only_from_the_same_source(life):
    routine.record(life)
    recorded, line = life.keys(), "restore --at latest --yes-i-mean prod"
    assert life.run(line, killed_at="activate").code == KILLED
    assert "BAK-017" in refusal_of(life, "latest")
    life.must(line)
    assert life.keys() == recorded


def test_the_recording_does_not_stand_in_for_a_damaged_newer_snapshot(life):
    routine.record(life)
    routine.save(life)
    newest = latest_backup(life, STORES).item
    older_data.cut(life, newest)
    assert newest.name in refusal_of(life, "--at latest")


def test_a_later_snapshot_of_the_last_recorded_revision_is_restored_for_its_users(life):
    routine.record(life)
    life.hosts.pass_time(HOUR)
    life.must("backup save")
    later = latest_backup(life, STORES).item
    assert later.name in life.must("restore --at latest --yes-i-mean prod").out


def test_a_standby_does_not_keep_the_cas_that_the_original_has_retired(life):
    with forks.at_spare_site(life) as production:
        assert forks.restore_beside(life, production)
    routine.rotate_ca(life)
    routine.save(life)
    history = f"{production.cluster.lineage}/{production.cluster.ids[-1]}"
    with forks.at_spare_site(life):
        assert "BAK-018" in refusal_of(life, f"latest --lineage {history}")


def test_an_old_export_notices_later_restores_although_the_first_has_left_no_copy(life):
    good, export = latest_backup(life, STORES).item, life.hosts.home / "export"
    routine.save(life)
    life.must(f"state export {export}")
    for _ in range(2):
        assert restore_target(life, Target(good.name, STORES, good))
    for file in life.stores.present():
        if file.writer is life.site.timeline.earlier:
            life.stores.damage(file, None)
    lose_hosts_and_state(life)
    life.must(f"state import {export}")
    assert "BAK-017" in refusal_of(life, "latest")


def test_an_empty_successor_names_the_lost_cluster_although_its_clock_was_fast(life):
    with life.wrong_clock(30 * DAY):
        routine.save(life)
    losses.start_empty(life)
    life.must("backup save")
    assert life.site.cluster.predecessor.lineage in refusal_of(life, "latest")


def test_an_interrupted_clone_stores_no_state_under_the_id_of_the_original(life):
    pattern = f"*.{life.site.cluster.ids[-1]}_*.state"
    copies = set(life.hosts.home.rglob(pattern))
    life.draw_kill = lambda latest: "unpack"
    forks.plain_rehearsal(life)
    assert life.counts["event", "kill of restore"]
    assert set(life.hosts.home.rglob(pattern)) == copies


def test_the_state_is_taken_from_a_store_that_has_no_manifest(life):
    for file in life.stores.present():
        if (file.store, file.kind) in ((FIRST, "state"), (SECOND, "manifest")):
            life.stores.damage(file, None)
    key = life.site.ca_key
    lose_hosts_and_state(life)
    assert restore_target(life, latest_backup(life, STORES))
    assert life.site.ca_key == key


def test_a_rehearsal_works_with_an_imported_export_and_leaves_production_alone(life):
    export = life.hosts.home / "export"
    life.must(f"state export {export}")
    del life.site.backup["recovery-key"]
    with forks.at_spare_site(life) as production:
        assert forks.restore_beside(life, production, "--rehearse", export=export), life.story
        assert life.site.ca_key == production.ca_key
        assert life.run("backup save").code != 0
        life.must("destroy --yes-i-mean prod")
    assert "--only-host" not in life.story
    assert life.keys() == life.site.timeline.keys


@pytest.mark.parametrize("use", ["", "backup save", "pki rotate-ca --yes"])
def test_the_state_that_manages_production_never_becomes_a_rehearsal(life, use):
    export = life.hosts.home / f"export of {use}".replace(" ", "-")
    life.must(f"state export {export}")
    if use:
        losses.forget_state(life)
    life.must(f"state import {export}")
    life.must(use or "status")
    life.site.settings |= life.hosts.settings(life.spare_site)
    life.site.write_file()
    assert "A rehearsal needs" in life.run("restore latest --rehearse --yes-i-mean prod").err
