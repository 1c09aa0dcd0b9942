"""The reasons that the model sees for a question. It imports nothing of etcdpilot.

Each function takes the model, the running timeline of the cluster, and the stores that are read.
"""


def newer_than(model, timeline, stores, item):
    own = model.announced(timeline.cluster, *stores)
    return [each for each in own if item is None or each.position > item.position]


def is_undone(model, timeline, stores):
    """Tell whether a restore has gone back behind the newest data in the stores."""
    newest = model.newest(timeline.cluster, *stores)
    return bool(newest) and newest.timeline is not timeline and timeline.source != newest.position


def dates_contradict(model, timeline, stores):
    """Tell whether an older backup of its timeline has a later date than the newest one."""
    backups = model.backups(timeline.cluster, *stores)
    related = (each for each in backups if each.timeline is backups[-1].timeline)
    return any(x.revision < backups[-1].revision and x.date > backups[-1].date for x in related)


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
