"""Commands see and use the snapshots on the members' hosts, although nobody has collected them."""

import hashlib
import json
import re
import shutil

import pytest
import yaml

from etcdpilot.model.spec.backup_settings import INITIAL_KEEP
from lab.generators.simulate.actions import fault, lose_state
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import HOSTS
from lab.generators.simulate.world.machine import File
from tests.simulation.story_steps import must

FOLDER = "/var/backups/etcd/prod"
DAY = 86400


def files_of(user, number):
    return user.world.machines[HOSTS[number]].files


def snapshots_of(user, number):
    return sorted(x for x in files_of(user, number) if re.fullmatch(rf"{FOLDER}/.*\.db", x))


def name_of(path):
    return path.removeprefix(f"{FOLDER}/").removesuffix(".db")


def midnight(user):
    """Let each member take a snapshot, and return the last write that these have."""
    user.world.settle()
    user.world.run_timers()
    return 1 << user.world.promises.writes


def has(user, write):
    return bool(user.world.leader.store.writes & write)


def damage_newest(user, number):
    files, path = files_of(user, number), snapshots_of(user, number)[-1]
    content = files[path].content
    files[f"{path}.sha256"] = File(f"{hashlib.sha256(content).hexdigest()}  name\n".encode())
    files[path] = File(content[:-1] + bytes([content[-1] ^ 1]))
    return name_of(path)


def let_days_pass_without_timers(user, days):
    before = {number: snapshots_of(user, number) for number in range(3)}
    user.world.pass_time(days * DAY)
    user.world.settle()
    user.site.stage.set_wall_clock()
    for number, earlier in before.items():
        for path in set(snapshots_of(user, number)) - set(earlier):
            del files_of(user, number)[path]


def without_store(user):
    with user.site.editing() as document:
        del document["backup"]
    shutil.rmtree(user.site.home / "backups")
    for note in ("last-backup.json", "backup-marks.json"):
        (user.site.state / note).unlink(missing_ok=True)


def document_of(user, *words):
    return json.loads(user.site.run((*words, "-o", "json", *user.site.selection)).out)


def findings(user):
    document = document_of(user, "doctor")
    return {(each["rule"], each["severity"]) for each in document["findings"]}


def test_the_list_has_them_and_names_a_host_that_is_off(begin):
    user = begin()
    midnight(user)
    damaged = damage_newest(user, 1)
    fault(user, "lose", 2)
    listing = document_of(user, "backup", "list")
    checksums = {each["name"]: each["checksum"] for each in listing["member_snapshots"]}
    assert checksums[name_of(snapshots_of(user, 0)[-1])] == "matches"
    assert checksums[damaged] == "differs"
    assert [each["member"] for each in listing["not_searched_for_snapshots"]] == ["etcd-2"]
    assert f"{damaged}: damaged" in must(user, "backup list")


def test_latest_is_a_snapshot_that_goes_further_than_the_store(begin):
    user = begin()
    write = midnight(user)
    assert "The newest snapshot is etcd-" in must(user, "restore latest")
    assert has(user, write)


def test_latest_is_in_the_store_if_that_goes_further_or_is_named(begin):
    user = begin()
    midnight(user)
    assert "etcd-2-20" not in must(user, f"backup show latest --store {user.site.home}/backups")
    user.world.settle()
    write = 1 << user.world.promises.writes
    must(user, "backup save")
    assert "The newest snapshot is" not in must(user, "restore latest")
    assert has(user, write)


def test_a_host_that_is_off_is_named_and_blocks_no_restore_from_the_store(begin):
    user = begin()
    midnight(user)
    fault(user, "lose", 2)
    must(user, "backup save")
    restored = must(user, "restore latest --lost etcd-2")
    assert f"Not searched for newer snapshots: {FOLDER} on {HOSTS[2]}" in restored


def test_a_named_backup_is_shown_beside_a_newer_snapshot(begin):
    user = begin()
    stored = document_of(user, "backup", "list")["latest"]
    midnight(user)
    assert re.search(r"etcd-\d-\d{8}T.*higher revision", must(user, f"restore {stored} --dry-run"))


def test_a_damaged_snapshot_is_passed_over_only_for_one_with_the_same_revision(begin):
    user = begin()
    midnight(user)
    damaged = damage_newest(user, 2)
    chosen = must(user, "restore latest --dry-run")
    assert "The newest snapshot is etcd-1-" in chosen and f"{damaged} on {HOSTS[2]} is" in chosen
    assert f"{damaged} is damaged" in must(user, f"restore {damaged}", code=3)
    damage_newest(user, 0)
    damage_newest(user, 1)
    refusal = must(user, "restore latest", code=3)
    assert "BAK-017" in refusal and "etcdpilot restore prod/" in refusal


def test_a_snapshot_from_before_a_restore_must_be_named(begin):
    user = begin()
    without_store(user)
    write = midnight(user)
    must(user, "restore latest")
    assert "From before a restore" in must(user, "backup list")
    refusal = must(user, "restore latest", code=2)
    must(user, re.search(r"etcdpilot (restore etcd-\S+)", refusal)[1])
    assert has(user, write)


def test_an_older_backup_in_the_store_does_not_follow_the_restore_of_a_snapshot(begin):
    user = begin()
    midnight(user)
    must(user, "restore latest")
    refusal = must(user, "restore latest", code=3)
    assert "etcdpilot restore etcd-" in refusal and "etcdpilot restore prod/" in refusal


def test_a_snapshot_of_another_cluster_is_not_the_newest_whatever_its_revision(begin):
    user = begin()
    midnight(user)
    files, path = files_of(user, 0), f"{FOLDER}/etcd-0-20290101T000000Z.db"
    header = {"cluster_id": 7, "revision": 900}
    about = {"member": [{"Status": {"header": header}}], "snapshot": {"revision": 900}}
    files[path] = files[snapshots_of(user, 0)[-1]]
    files[f"{path}.json"] = File(json.dumps(about).encode())
    assert f"Of another cluster, or from before a restore: {name_of(path)}" in must(
        user, "backup list"
    )
    assert "The newest snapshot is etcd-2-2030" in must(user, "restore latest --dry-run")


def test_the_snapshot_of_the_empty_cluster_is_never_chosen(begin):
    user = begin()
    without_store(user)
    midnight(user)
    present = int(json.loads((user.site.state / "identity.json").read_text())["cluster_id"], 16)
    header = {"cluster_id": present, "revision": 1}
    about = json.dumps({"member": [{"Status": {"header": header}}], "snapshot": {"revision": 0}})
    for number in range(3):
        for path in snapshots_of(user, number):
            files_of(user, number)[f"{path}.json"] = File(about.encode())
    assert "from after the first write" in must(user, "restore latest", code=2)


@pytest.mark.parametrize("killed_at", ["rename", "start"])
def test_a_killed_restore_of_a_snapshot_is_finished_by_the_same_command(begin, killed_at):
    user = begin()
    write = midnight(user)
    assert user.type("restore latest", killed_at=killed_at).code == KILLED
    must(user, "restore latest")
    assert has(user, write)


def test_a_repair_takes_a_sound_snapshot_if_all_data_is_lost(begin):
    user = begin()
    write = midnight(user)
    damaged = damage_newest(user, 2)
    for number in range(3):
        fault(user, "wipe", number)
    assert f"Not used: {damaged}" in must(user, "repair --yes --accept-data-loss")
    assert has(user, write)


def test_doctor_warns_that_no_copy_is_off_the_hosts_and_exits_with_0(begin):
    user = begin()
    without_store(user)
    midnight(user)
    diagnosis = must(user, "doctor")
    assert "BAK-032" in diagnosis and "upkeep install --store URL --recovery-key FILE" in diagnosis
    assert "yes: the members' snapshot etcd-" in diagnosis
    user.type("upkeep run --only doctor")
    must(user, "upkeep accept BAK-032")
    must(user, "backup save")
    assert "BAK-032" not in must(user, "doctor")


def test_doctor_does_not_call_damaged_or_old_snapshots_a_way_back(begin):
    user = begin()
    without_store(user)
    midnight(user)
    let_days_pass_without_timers(user, 3)
    assert {("BAK-001", "error"), ("BAK-034", "warning")} <= findings(user)
    midnight(user)
    assert {code for code, _ in findings(user)} == {"BAK-032"}
    for number in range(3):
        damage_newest(user, number)
    diagnosis = must(user, "doctor")
    assert "BAK-034" in diagnosis and not re.search(r"restored\? +yes", diagnosis)


def test_doctor_reports_a_skipped_snapshot(begin):
    user = begin()
    line = b"20300107T000100Z skipped it needs 90 MiB, and 12 MiB are free      \n"
    files_of(user, 1)[f"{FOLDER}/etcd-1.last-run"] = File(line)
    diagnosis = must(user, "doctor")
    assert "etcd-1  BAK-033" in diagnosis and "12 MiB are free" in diagnosis


@pytest.mark.parametrize(
    ("written", "adopted"),
    [
        ({}, {"on-members": {"schedule": "daily"}}),
        ({"on-members": False}, {"keep": INITIAL_KEEP}),
        (
            {"on-members": {"schedule": "6h", "keep": 3, "directory": "/srv/snapshots"}},
            {"on-members": {"schedule": "6h", "keep": 3, "directory": "/srv/snapshots"}},
        ),
        (
            {"keep": {"daily": 14, "monthly": 24}},
            {"on-members": {"schedule": "daily"}, "keep": {"daily": 14, "monthly": 24}},
        ),
    ],
)
def test_an_adoption_keeps_the_schedule_of_the_members(begin, written, adopted):
    user = begin()
    with user.site.editing() as document:
        document["backup"] = written or {"on-members": True}
    must(user, "apply")
    lose_state(user)
    result = user.site.run(("adopt", *HOSTS[:3]))
    assert yaml.safe_load(result.out)["backup"] == adopted, result.text


def test_restore_with_hosts_prints_a_way_that_works(begin):
    user = begin()
    write = midnight(user)
    refusal = user.site.run(("restore", "latest", "--host", ",".join(HOSTS[:3])))
    adopting = re.search(r"etcdpilot (adopt .*) > cluster.yaml", refusal.text)[1]
    assert refusal.code == 2 and f"repair --host {' '.join(HOSTS[:3])}" in refusal.text
    lose_state(user)
    user.site.file.write_text(user.site.run(tuple(adopting.split())).out)
    restored = user.site.run(("restore", "latest", "--yes", *user.site.selection))
    assert restored.code == 0 and has(user, write), restored.text


def test_a_cluster_whose_members_have_changed_is_rebuilt_without_data_and_state(begin):
    user = begin()
    must(user, f"member add {HOSTS[3]}")
    write = midnight(user)
    for number in range(4):
        fault(user, "wipe", number)
    lose_state(user)
    adoption = user.site.run(("adopt", *HOSTS[:4]))
    assert adoption.code == 0, adoption.text
    user.site.file.write_text(adoption.out)
    repaired = user.site.run(("repair", "--yes", "--accept-data-loss", *user.site.selection))
    assert repaired.code == 0 and has(user, write), repaired.text
