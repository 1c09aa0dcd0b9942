"""What etcd makes of the files that a repair in place has written. They are real files."""

import json
from copy import replace

from etcdpilot.libs.snapshot.key_records import REVISION
from etcdpilot.libs.wal.head import HEAD, owner
from lab.generators.simulate.world.database import auth_in, opened
from lab.generators.simulate.world.machine import Data
from lab.generators.simulate.world.store import Member, Store, digest_of, live_keys


def data_from(world, files):
    """Without a database, the member knows only its IDs, and waits for the leader's."""
    (wal,) = (content for name, content in files.items() if name.endswith(".wal"))
    member_id, cluster_id = (int(each, 16) for each in owner(wal[:HEAD]))
    data = Data(member_id, cluster_id, Store({}, term=0, index=0, terms=()), closed_at=world.now)
    if "db" in files:
        data.store, data.source = store_from(files["db"], world.databases.values())
        data.restored_at = world.now
    return data


def store_from(content, known):
    """Return the store, and where its keys came from.

    It has the writes of the `known` store with the same keys and roles. If there is none, they
    were changed on the way, and no write counts as kept.
    """
    with opened(content) as database:
        history, auth = tuple(database.table(b"key").items()), auth_in(database)
        members = [member_from(*each) for each in database.table(b"members").items()]
        compacted = database.table(b"meta").get(b"scheduledCompactRev")
        is_full = bool(database.table(b"alarm"))
    keys = live_keys(history)
    alike = [x for x in known if x[0].keys == keys and x[0].roles == auth["roles"]]
    origin, source = alike[-1] if alike else (Store({}), "survivor")
    store = replace(
        origin.restored({each.id: each for each in members}, 0),
        index=len(members),
        digests=(digest_of(origin.writes),) * len(members),
        keys=keys,
        history=history,
        revision=REVISION.unpack_from(history[-1][0])[0],
        compacted=REVISION.unpack_from(compacted)[0] if compacted else -1,
        old_bytes=0,
        is_full=is_full,
        **auth,
    )
    return store, source


def member_from(member_id, record):
    fields = json.loads(record)
    return Member(int(member_id, 16), tuple(fields["peerURLs"]), fields["name"])
