"""A scheduled backup deletes neither the first backup, nor those from just before it."""

from tests.simulation.story_steps import must, wait

MINUTE = 1 / 24 / 60


def scheduled_backup(user, after_days):
    """Take one, and return the times of all scheduled backups that are left."""
    wait(user, after_days)
    must(user, "upkeep run --only backup")
    manifests = (user.site.home / "backups/prod").glob("2*.json")
    return sorted(each.name[:16] for each in manifests if '"scheduled": true' in each.read_text())


def test_the_last_hour_stays_and_the_oldest_backup_until_the_rule_is_filled(begin):
    user = begin(members=1)
    with user.site.editing() as document:
        document["backup"]["keep"] = {"daily": 3}
    must(user, "apply")
    for _ in range(3):
        first_day = scheduled_backup(user, MINUTE)
    assert len(first_day) == 3
    *earlier, second_day = scheduled_backup(user, 1)
    assert earlier == [first_day[0], first_day[-1]]
    assert scheduled_backup(user, 1)[:-1] == [first_day[-1], second_day]
