"""The reasons that the model sees for a question. It imports nothing of etcdpilot.

Each function takes the model, the running timeline of the cluster, and the stores that are read.
"""


def newer_than(model, timeline, stores, item):
    own = model.announced(timeline.cluster, *stores)
    return [each for each in own if item is None or each.position > item.position]


def is_undone(model, timeline, stores):
    """Tell whether a restore has gone back behind the newest data in the stores."""
    newest = model.newest(timeline.cluster, *stores)
    while newest and timeline.number > newest.timeline.number:
        if timeline.source != newest.position:
            return True
        timeline = timeline.earlier
    return False


def dates_contradict(model, timeline, stores):
    """Tell whether a wrong clock has dated an older backup after the newest of either kind."""
    backups, segments = (x(timeline.cluster, *stores) for x in (model.backups, model.segments))
    return any(
        older.revision < newest.revision and older.date > newest.date
        for newest in (*backups[-1:], *segments[-1:])
        for older in backups
        if older.timeline is newest.timeline and older.clock_error > newest.clock_error
    )


def has_other_history(model, timeline, stores):
    """Tell whether a clone or an unrelated cluster has left a file."""
    return any(each.writer.cluster is not timeline.cluster for each in model.present(*stores))


def may_have_forked(model, timeline, stores):
    """Tell whether the stores show a restore without the old hosts, and no backup since the user
    has said that the old cluster has ended."""
    cluster = timeline.cluster
    backups = [each for each in model.backups(cluster, *stores) if model.is_whole(each, *stores)]
    confirmed = max((each.confirmed for each in backups), default=0)
    shown = max((each.writer.number for each in model.present(*stores)), default=0)
    return any(confirmed < number <= shown for number in cluster.blind_restores)


def shows_present_ca(model, timeline, stores):
    """If no manifest and no copy is left from the time of a CA, nobody can know of it."""
    key = timeline.cluster.ca_keys[-1]
    own = [each for each in model.present(*stores) if each.writer.cluster is timeline.cluster]
    manifests = [each for each in own if each.kind == "manifest" and each.is_intact]
    return any(x.item.ca_key == key for x in manifests) or any(key in x.ca_keys for x in own)
