"""Steps that several stories on simulated hosts share."""

from contextlib import contextmanager

from lab.generators.simulate.actions import DAY, edit, fault


def wait(user, days):
    user.world.pass_time(days * DAY)
    user.world.settle()
    user.site.stage.set_wall_clock()


def must(user, command, code=0):
    result = user.type(command)
    assert result.code == code, result.text
    return result.text


def fill_with_history(user):
    """Fill the database with so many writes that the compaction of the old ones frees it."""
    leader = user.world.leader
    leader.data.store = leader.store.next(revision=leader.store.revision + 100_000)
    user.world.settle()
    fault(user, "fill", 0)


@contextmanager
def before_it_grew(user):
    """Let the database be tiny for a while, so that it can get a quota which it then outgrows."""
    sizes = [(process.data, process.data.size) for process in user.world.processes]
    for data, _ in sizes:
        data.size = 1
    yield
    for data, size in sizes:
        data.size = size


def apply_quota(user, quota):
    with user.site.editing() as document:
        document["etcd"]["options"] = {"quota-backend-bytes": quota}
    with before_it_grew(user):
        must(user, "apply")


def begin_change(user, restarts):
    """Interrupt the change after so many of its restarts."""
    edit(user, "tls", 0)
    for _ in range(restarts):
        user.type("apply", killed_at="restart etcd")
