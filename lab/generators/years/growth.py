"""Looks for files that grow without bound, although a life has few of its 43,800 runs."""

import json
import os
import re
from collections import Counter
from datetime import datetime, timedelta
from functools import lru_cache, reduce
from itertools import pairwise
from operator import getitem
from pathlib import Path

from lab.generators.simulate import folder
from lab.generators.years.certificates import holders_of
from lab.generators.years.judge import GROWTH, Objection

DIGITS = 8  # bytes by which a file may grow because its numbers get longer
ENTRY = 100  # bytes that an entry counts for
LOG = ".jsonl"
OLD_LOG_BYTES, OLD_LOG_FILES, OLD_ENTRIES = 5 << 20, 300, 1500
SPARED_BACKUPS = 2  # beside those of `keep`: the newest that a drill has proved, and the newest
FILES_PER_BACKUP = 4


def sizes_of(team):
    """Return the bytes on the workstation, on the hosts and in etcd, apart from the backups.
    Names that differ only in their times and IDs count together, and an empty file counts too."""
    sizes, root = Counter(), str(team.site.root)
    backups = tuple(f"{each}/prod/2" for each in team.stores)
    for entry in folder.entries(root):
        if not entry.path.startswith(backups):
            content = Path(entry.path).read_bytes() if entry.is_file() else b""
            sizes.update(sizes_in(entry.path.removeprefix(root), content))
    for machine in holders_of(team).values():
        of_host = Counter()
        for path, file in machine.files.items():
            of_host.update(sizes_in(f"hosts:{path}", file.content))
        sizes |= of_host  # the largest counts
    if leader := team.world.leader:
        sizes["etcd", "keys and leases"] = ENTRY * (
            len(leader.store.keys) + len(leader.store.leases)
        )
    return sizes


@lru_cache(256)
def sizes_in(path, content):
    """Measure a file. In JSON, each part counts alone, named by the file and its keys."""
    name = (family_of(path),)
    try:
        sizes = Counter(dict(sizes_of_parts(name, json.loads(content))))
    except ValueError:
        sizes = Counter({name: len(content)})
    sizes[name] += len(path)
    return sizes


def sizes_of_parts(name, value):
    """Measure lists and objects by their entries, and the texts in a list only roughly: they
    differ from run to run."""
    is_container = isinstance(value, dict | list)
    yield name, ENTRY * len(value) if is_container else len(str(value))
    if isinstance(value, list) and value:
        yield (*name, "longest entry"), max(len(str(each)) for each in value) // 16
    if isinstance(value, dict):
        for key, part in value.items():
            yield from sizes_of_parts((*name, key), part)


def title_of(name):
    return " ".join((os.path.basename(name[0]), *name[1:]))


def family_of(path):
    path = re.sub(r"/site-\d+", "/site", path)  # it was moved
    return re.sub(r"[0-9a-fTZ-]{8,}(\.\d+Z)?|(?<=etcdpilot-)\w{8}|(?<=tmp)\w{8}", "*", path)


def always_growing(samples):
    """List what has grown from each sample to the next."""
    steps = list(pairwise(samples))
    names = samples[-1] if steps else ()
    return [x for x in names if all(new[x] > old[x] + DIGITS for old, new in steps)]


def require_no_trend(samples, per, except_for=()):
    for name in always_growing(samples):
        if not title_of(name).endswith(except_for):
            sizes = ", ".join(str(each[name]) for each in samples)
            raise Objection(GROWTH, f"{title_of(name)} grows with each {per}", sizes)


def require_retention(team):
    """Count the backups. Those that a person's command has saved stay until a person prunes.

    So do those of the hour before the last pruning. The oldest takes a place that is not filled.
    """
    keep = team.site.read()["backup"].get("keep")
    if not keep:
        raise Objection(GROWTH, "backups are kept for ever")
    for store in team.stores:
        names = [each.name.partition(".")[0] for each in store.glob("prod/2*")]
        scheduled = before_last_hour([each for each in names if each not in team.saved_by_hand])
        most = sum(keep.values()) + SPARED_BACKUPS
        if len(set(scheduled)) > most or len(scheduled) > most * FILES_PER_BACKUP:
            raise Objection(GROWTH, "a store has more than `keep` allows", len(set(scheduled)))


def before_last_hour(names):
    """Return the newest of these backups, and those that are over an hour older."""
    times = {each: datetime.fromisoformat(each.partition("-")[0]) for each in names}
    newest = max(times.values(), default=None)
    return [x for x in names if times[x] == newest or newest - times[x] > timedelta(hours=1)]


def require_limits(team, yearly):
    """Demand a limit of each log, and of each list that has grown in every year. They are filled
    far beyond five years, and must be shorter after a renewal, an edit and a backup.
    Nothing else may grow so."""
    state = team.site.state
    # The cache has a file for each of the last 200 texts of a cluster file, whatever their age.
    yearly = [Counter({x: each[x] for x in each if "/loaded/" not in x[0]}) for each in yearly]
    lists = [name for name in always_growing(yearly) if age_list(state, name)]
    # The hosts have copies of some, under the same key.
    keys = (os.path.basename(name[-1]) for name in lists)
    require_no_trend(yearly, "year", except_for=(LOG, *keys))
    age_logs(state)
    if team.setup.tls == "given":
        team.site.issue_certificates()
    else:
        team.must("pki", "renew")
    with team.site.editing() as document:
        document["backup"]["keep"]["last"] = 1
    team.must("apply")
    team.must("backup", "save")
    require_shortened_logs(state)
    for name in lists:
        document = json.loads((state / os.path.basename(name[0])).read_bytes())
        if len(reduce(getitem, name[1:], document)) >= OLD_ENTRIES:
            raise Objection(GROWTH, f"{title_of(name)} is never shortened")


def age_list(state, name):
    """Repeat its first entry. Returns False if this is no list in the state directory."""
    file = state / os.path.basename(name[0])
    if file.suffix != ".json" or not file.exists():
        return False
    document = json.loads(file.read_bytes())
    entries = reduce(getitem, name[1:], document)
    if not isinstance(entries, list):
        return False
    entries[:0] = entries[:1] * OLD_ENTRIES
    file.write_text(json.dumps(document))
    return True


def age_logs(state):
    """Repeat the entries of each log, and the dated logs of each folder, as centuries would."""
    for log in state.glob("*.jsonl"):
        content = log.read_bytes()
        log.write_bytes(content * (OLD_LOG_BYTES // len(content) + 1))
    for logs in {each.parent for each in state.glob("*/[0-9]*.jsonl")}:
        oldest = min(logs.glob("*.jsonl"))
        for year in range(1700, 1700 + OLD_LOG_FILES):
            os.link(oldest, logs / f"{year}{oldest.name[4:]}")


def require_shortened_logs(state):
    for log in state.glob("*.jsonl"):
        if log.stat().st_size >= OLD_LOG_BYTES:
            raise Objection(GROWTH, f"{log.name} is never shortened")
    for logs, count in Counter(each.parent for each in state.glob("*/[0-9]*.jsonl")).items():
        if count >= OLD_LOG_FILES:
            raise Objection(GROWTH, f"nothing in {logs.name}/ is ever deleted")
