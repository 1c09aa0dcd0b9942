"""What the scripts of `hosts/data_directory/own_data.py` do, and what etcd makes of their files.

The files are real ones. So a member has the keys, the revision and the IDs that were written.
"""

from copy import replace

from etcdpilot.hosts.data_directory import own_data
from etcdpilot.libs.snapshot.key_records import REVISION
from etcdpilot.libs.wal.head import HEAD, owner
from lab.generators.simulate.world.database import auth_in, opened
from lab.generators.simulate.world.foreign.member_data import unbundled
from lab.generators.simulate.world.foreign.written_data import member_from
from lab.generators.simulate.world.machine import Data
from lab.generators.simulate.world.store import Store, live_keys


async def answer(host, doing, script, arguments, stdin):
    path, _wal, _user, _volume, _engine, *arguments = arguments
    script = SCRIPTS[script.removeprefix(own_data.OWN_PLACES)]
    if script is receive:  # one change with `make_ready`; a kill on another host may part them
        return receive(host, host.machine, path, b"".join(stdin), *arguments)
    async with host.changing(doing) as machine:
        return script(host, machine, path, b"".join(stdin), *arguments) or b""


def receive(_host, machine, path, stdin, _size, mark):
    if machine.prepared.get(path, ("",))[0] == mark:
        return b"ready\n"
    machine.prepared[path] = "", stdin  # without a mark, it is not complete
    return b""


def make_ready(host, machine, path, stdin, size, _stamp, _size, *names_and_sizes):
    mark, database = machine.prepared.get(path, ("", b""))
    if mark or len(database) != int(size):
        raise host.failed("the database was not received completely")
    files = unbundled(stdin, names_and_sizes)
    machine.prepared[path] = files["mark"].decode(), data_from(host.world, database, files)


def move_in(host, machine, path, _stdin, mark):
    if path not in machine.prepared and machine.data.get(path):
        return
    if machine.prepared.get(path, ("",))[0] != mark:
        raise host.failed(f"the restored data next to {path} is missing")
    if machine.data.get(path):
        raise host.failed(f"{path} still contains other data")
    machine.data[path] = machine.prepared.pop(path)[1]


def discard(_host, machine, path, _stdin):
    machine.prepared.pop(path, None)


SCRIPTS = {
    own_data.RECEIVE: receive,
    own_data.MAKE_READY: make_ready,
    own_data.MOVE_IN: move_in,
    own_data.DISCARD: discard,
}


def data_from(world, content, files):
    (wal,) = (each for name, each in files.items() if name.endswith(".wal"))
    member_id, cluster_id = (int(each, 16) for each in owner(wal[:HEAD]))
    with opened(content) as database:
        history, auth = tuple(database.table(b"key").items()), auth_in(database)
        members = [member_from(*each) for each in database.table(b"members").items()]
        scheduled = database.table(b"meta").get(b"scheduledCompactRev")
    origin, source = origin_of(history, content, world.databases.values())
    store = origin.restored({each.id: each for each in members}, 0)
    store = replace(store, keys=live_keys(history), history=history, **auth)
    if history != origin.history:
        store = replace(store, revision=REVISION.unpack_from(history[-1][0])[0])
    if scheduled and (compacted := REVISION.unpack_from(scheduled)[0]) > store.compacted:
        store = store.compact(compacted)
    return Data(member_id, cluster_id, store, source=source)


def origin_of(history, content, known):
    """Return the store that has the same records, but for an empty one at the end, and its source.

    If there is none, they were changed on the way, and no write counts as kept. Among several, the
    pages that the file no longer uses tell the index and the members of the right one.
    """
    unraised = history[:-1] if history and not history[-1][1] else history

    def likeness(each):
        has_index = b"consistent_index" + each[0].index.to_bytes(8) in content
        has_members = all(b"%x" % member in content for member in each[0].members)
        return has_index, has_members, each[0].history == unraised

    alike = [each for each in known if each[0].history in (history, unraised)]
    return max(reversed(alike), key=likeness, default=(Store({}), "backup"))
