"""The backup with deleted keys stays until a person decides."""

from tests.simulation.story_steps import must, wait

KEYS = tuple(b"/orders/%d" % number for number in range(200))


def back_up(user, days=1):
    for _ in range(days):
        wait(user, 1)
        must(user, "upkeep run --only backup")
    return {each.stem for each in user.site.home.rglob("2*Z-*.json")}


def test_the_backup_outlasts_a_new_machine_and_an_undone_acceptance(begin):
    user = begin()
    site, world = user.site, user.site.world
    with site.editing() as document:
        document["backup"]["keep"] = {"daily": 3}
    must(user, "apply")
    for key in KEYS:
        world.write(world.leader, key)
    full = max(back_up(user))
    world.leader.data.store = world.leader.store.delete(KEYS)
    back_up(user)
    assert "NO: nearly all keys were deleted" in must(user, "doctor")
    must(user, "upkeep accept BAK-031")
    assert "BAK-031" not in must(user, "doctor")
    back_up(user)
    must(user, "upkeep accept BAK-031 --undo")
    assert full in back_up(user)

    site.lose_local_state()
    must(user, f"state take-over --decrypt-with {site.home}/recovery.key")
    must(user, "backup prune --yes")
    assert full in back_up(user)
    must(user, "upkeep accept BAK-031")
    back_up(user)
    assert not list(site.home.rglob(f"{full}*"))


def emptied(user):
    """Return the backup that has the keys, after the next one has lacked them."""
    world = user.site.world
    for key in KEYS:
        world.write(world.leader, key)
    full = max(back_up(user))
    world.leader.data.store = world.leader.store.delete(KEYS)
    back_up(user)
    return full


def test_the_warning_ends_when_the_keys_are_back_and_not_with_as_many_others(begin):
    user = begin()
    world = user.site.world
    emptied(user)
    for key in KEYS:
        world.write(world.leader, b"/other" + key)
    back_up(user)
    assert "NO: the deleted keys only from an older backup" in must(user, "doctor")
    for key in KEYS:
        world.write(world.leader, key)
    back_up(user)
    assert "BAK-031" not in must(user, "doctor") + must(user, "upkeep status")


def test_a_queue_that_drains_is_accepted_once(begin):
    user = begin()
    emptied(user)
    must(user, "upkeep accept BAK-031 --always")
    emptied(user)
    assert "BAK-031" not in must(user, "doctor")
    must(user, "upkeep accept BAK-031 --undo")
    emptied(user)
    assert "BAK-031" in must(user, "doctor")
