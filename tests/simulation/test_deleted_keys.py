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
    must(user, f"state take-over --key {site.home}/recovery.key")
    must(user, "backup prune --yes")
    assert full in back_up(user)
    must(user, "upkeep accept BAK-031")
    back_up(user)
    assert not list(site.home.rglob(f"{full}*"))
