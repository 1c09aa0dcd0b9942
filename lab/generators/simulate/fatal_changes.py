"""A change with which etcd starts, answers, and ends some seconds later."""

from lab.generators.simulate.world.machine import FATAL_OPTION

WITHIN_THE_WATCH, AFTER_THE_WATCH = 5, 40


def set_lifetime(user, seconds):
    """None takes the change back."""
    with user.site.editing() as document:
        options = document["etcd"].setdefault("options", {})
        options.pop(FATAL_OPTION, None)
        if seconds:
            options[FATAL_OPTION] = seconds
        else:
            user.notes.add("file taken back")
    user.say(f"sets an option with which etcd lives {seconds} s" if seconds else "takes it back")


def wait(user, seconds):
    for _ in range(seconds):
        user.world.pass_time(1)


def try_and_correct(user, action):
    """The quorum must hold if all voters work, one may fail, and the watch is long enough."""
    leader, promises = user.world.leader, user.world.promises
    if leader is None or len(leader.peers) + 1 < max(3, len(leader.store.voters)):
        return
    is_late = action.pick % 3 == 0
    promises.has_fatal_members = is_late
    set_lifetime(user, AFTER_THE_WATCH if is_late else WITHIN_THE_WATCH)
    user.type("apply", action.killed_at)
    wait(user, action.pick)
    if action.then:
        user.type("apply")
    set_lifetime(user, None)
    user.type("apply")
    promises.has_fatal_members = False
