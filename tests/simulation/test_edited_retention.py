"""An edit of `keep` deletes nothing before it is applied, and `apply` shows what it deletes."""

import json
import re

import pytest

from etcdpilot.model.errors import HostFailed
from lab.generators.simulate.operated.installation import operated_site, owner_of
from lab.generators.simulate.terminal import Keyboard
from lab.generators.simulate.variants import Variant
from lab.generators.stores import events, routine
from lab.generators.stores.life import Life
from lab.generators.stores.sequence import Sequence
from lab.generators.stores.simulated import simulated_hosts
from tests.simulation.story_steps import must, wait

WIDE, NARROW = {"daily": 9}, {"last": 1}
TIMER = "upkeep run --only backup"


def stored(user):
    return {each.stem for each in user.site.home.rglob("2*Z-*.db")}


def names_in(text):
    return set(re.findall(r"\d{8}T\d{6}Z-\d+-\w+", str(text)))


def set_keep(user, keep):
    with user.site.editing() as document:
        backup = document.setdefault("backup", {})
        backup.pop("keep", None)
        backup |= {"schedule": "daily"} | ({"keep": keep} if keep else {})


def deleted_by(user, command=TIMER):
    before = stored(user)
    wait(user, 1)
    user.world.run_timers()
    must(user, command)
    return before - stored(user)


def planned_cut(user, *options):
    result = user.site.run(("plan", "--exit-code", "-o", "json", *options))
    assert result.code == 1, result.text
    return json.loads(result.out)["retention"]


def with_pending_edit(user, applied=WIDE):
    """Take three scheduled backups, and then write a narrower rule."""
    set_keep(user, applied)
    if user.site.variant.origin != "external":
        must(user, "apply")
    for _ in range(3):
        assert not deleted_by(user)
    set_keep(user, NARROW)
    return user


@pytest.fixture
def user(begin):
    return with_pending_edit(begin(members=1))


def test_a_narrower_rule_deletes_nothing_until_apply_has_listed_the_backups(user):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Keyboard, "readline", lambda _: "n\n")
        assert user.site.run(("apply",)).code == 3
    for line in (TIMER, "backup save --scheduled", "backup prune --yes", "backup collect --prune"):
        assert not deleted_by(user, line)
    assert "not applied" in must(user, TIMER)
    planned = planned_cut(user)["backups"]
    shown = names_in(must(user, "apply"))
    assert deleted_by(user, "backup prune --yes") == shown == names_in(planned) != set()
    must(user, "plan --exit-code")


def test_apply_asks_about_a_narrower_rule_also_if_it_has_no_steps(begin):
    user = begin(members=1)
    with user.site.editing() as document:
        document.setdefault("backup", {})["on-members"] = False
    with_pending_edit(user)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Keyboard, "readline", lambda _: "n\n")
        assert user.site.run(("apply",)).code == 3
    assert not deleted_by(user)


def test_a_full_store_gets_no_room_from_the_edit(user):
    async def fail(*_, **__):
        raise HostFailed("store", "No space is left.")

    before = stored(user)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("etcdpilot.workflows.backup.backups.save", fail)
        assert "No space" in user.site.run(TIMER.split()).text
    assert stored(user) == before


def test_other_changes_leave_the_edit_pending(user):
    for line in ("up", "pki renew", "restore latest", "upkeep install --cron"):
        must(user, line)
        assert not deleted_by(user), line
    must(user, "apply")
    assert deleted_by(user)


def test_a_first_rule_waits_too_but_a_wider_or_removed_one_counts_at_once(begin):
    user = with_pending_edit(begin(members=1), applied=None)
    assert not deleted_by(user)
    must(user, "apply")
    for keep in ({"last": 20}, WIDE, None):
        set_keep(user, keep)
        assert not deleted_by(user)


def test_a_rule_that_is_typed_as_an_option_is_applied(user):
    must(user, "backup schedule --keep-last 2 --on-members")
    assert len(deleted_by(user)) == 2
    assert "retention" not in json.loads(user.site.run(("plan", "-o", "json")).out)


def test_a_saved_plan_covers_only_the_backups_that_it_has_shown(user):
    planned_cut(user, "--out", "plan.json")
    assert not deleted_by(user)
    must(user, "apply plan.json", 4)
    planned_cut(user, "--out", "plan.json")
    must(user, "apply plan.json")
    assert deleted_by(user)


def test_a_store_that_cannot_be_listed_is_not_called_empty(begin):
    user = begin(members=1)
    store = user.site.home / "disk"
    with user.site.editing() as document:
        document["backup"]["store"] = str(store)
    with_pending_edit(user)
    store.rename(store.with_name("unmounted"))
    (why,) = planned_cut(user)["not_listed"]
    assert str(store) in why


def test_only_apply_lets_the_members_keep_fewer_snapshots(begin):
    def kept_on_host():
        files = (x for host in user.world.machines.values() for x in host.files.items())
        (unit,) = (file for path, file in files if path.endswith("backup.service"))
        return int(re.search(rb"/var/backups/\S+ (\d+)", unit.content)[1])

    user = begin(members=1)
    must(user, "backup schedule daily --keep-daily 9 --on-members")
    set_keep(user, NARROW)
    must(user, "up")
    assert kept_on_host() == 9
    assert "host: 9 → 1" in must(user, "apply")
    assert kept_on_host() == 1


def test_a_state_without_an_applied_file_keeps_the_rule_that_pruning_has_found(user):
    (user.site.state / "generation.json").unlink()
    for host in user.world.machines.values():
        host.files = {x: y for x, y in host.files.items() if "generation" not in x}
    assert len(names_in(must(user, "plan"))) == 2
    set_keep(user, {"last": 3})
    assert len(deleted_by(user)) == 1
    set_keep(user, NARROW)
    must(user, "up")
    assert len(deleted_by(user)) == 1


def test_prune_applies_the_rule_of_an_external_cluster(begin):
    user = with_pending_edit(begin(origin="external", tls="off"))
    assert not deleted_by(user, "backup prune") and not deleted_by(user)
    assert len(deleted_by(user, "backup prune --yes")) == 3
    assert len(deleted_by(user)) == 1


def test_the_operator_does_not_prune_by_a_spec_that_it_refuses(workplace):
    with operated_site(workplace) as site:
        owner = owner_of(site, Variant(in_pods=True))
        owner.edit({"backup": {"keep": {"last": 9}}})
        owner.round(after=3600)
        before = stored(owner)
        owner.edit({"backup": {"keep": NARROW}}, mistake={"etcd": {"version": "3.4.45"}})
        owner.round(after=3600)
        assert before < stored(owner)
        owner.edit()
        owner.round(after=3600)
        warnings = [
            x for x in site.world.kubernetes.operator_events if x["reason"] == "PlanWarning"
        ]
        assert set() < before - stored(owner) <= names_in(warnings)


def test_recorded_changes_expire_by_the_applied_rule(monkeypatch):
    monkeypatch.setattr("etcdpilot.workflows.backup.stream.PRUNE_SECONDS", 1)
    sequence = Sequence(1, ())
    with simulated_hosts() as hosts, hosts.fresh(sequence):
        life = Life(hosts, sequence)
        life.draw_kill = lambda latest: 0
        life.describe_site()
        life.build_cluster()
        for event in (routine.record, Life.write, Life.write, events.compact, routine.record):
            event(life)
        before = set(hosts.home.rglob("*.seg"))
        life.site.backup["stream"] = {"keep": "1s"}
        life.site.write_file()
        routine.record(life)
        life.must("backup prune --keep-last 9 --yes")
        assert before < set(hosts.home.rglob("*.seg"))
        assert life.must("plan -o json").document["retention"]["segments"]
