"""Takes the place of a salvage. A simulated database contains its whole log, so all damage can be
repaired."""

from etcdpilot.libs.salvage.results import DamageKind, DataDamage, Salvage, Unsalvageable
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.mvcc import live_count, read_revisions
from etcdpilot.libs.snapshot.tables import read_progress, read_tables
from etcdpilot.model.state.restore_record import LogEnd
from lab.generators.simulate.world.database import sealed

DAMAGED = "0000000000000000-0000000000000000.snap"  # an empty file beside the copy of a database


def position_of(database):
    with BoltFile.open(database) as opened:
        progress = read_progress(opened)
    return progress.term, progress.consistent_index


def log_end(wal):
    database = wal.parent / "snap/db"
    return LogEnd(*position_of(database), True) if database.exists() else LogEnd()


def salvaged(places, out, **_):
    path = places.database
    if not path.exists():
        raise Unsalvageable("there is no database and no WAL")
    out.write_bytes(sealed(path.read_bytes()))
    term, index = position_of(path)
    damage = DataDamage(DamageKind.KEY_PAGES, str(path), "has a damaged page", True)
    with BoltFile.open(path) as database:
        known = {
            "revision": read_revisions(database).current,
            "consistent_index": index,
            "database_index": index,
            "term": term,
            "wal": None,
            "certain": live_count(database),
            "lost": (),
            "damage": (damage,) if path.with_name(DAMAGED).exists() else (),
            "notes": (),
            "members": read_tables(database).members,
            "is_consistent": True,
            "are_values_checked": True,
        }
    return Salvage(**dict.fromkeys(Salvage.__match_args__, 0) | known)
