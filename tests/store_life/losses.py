"""Restores, and the losses after which the user needs them: hosts, state, a store, or a site."""

import shutil
from dataclasses import replace

from tests.store_life.life import KILLED, printed
from tests.store_life.model import FIRST, STORES, Cluster, Timeline
from tests.store_life.readers import Target, judge_delivery, latest_backup, latest_moment


def restore_target(life, target, options=""):
    """Return whether the cluster was restored. After a kill, the same command must finish it."""
    line = f"restore {target.words} {life.option_for(target.stores)} {options} --yes-i-mean prod"
    site, cluster = life.site, life.site.cluster
    copies = life.stores.copies_of_ca_key(cluster, *target.stores)
    has_ca = bool(copies) or site.ca_key == cluster.ca_keys[-1]
    if not site.ca_key and not any(each.signer in site.signers for each in copies):
        if copies and not site.signers:
            life.require("an unsigned state needs its own confirmation", life.run(line).code)
        line += " --trust-state-copy"
    ended = first = life.run(line, killed_at=life.draw_kill(90))
    if first.code == KILLED:
        ended = life.run(line)
        ended = replace(ended, err=printed(first) + ended.err)
    if ended.code and not has_ca and "--without-state" in ended.err:
        ended = life.run(f"{line} --without-state")
    if ended.code == 0:
        check_ca(life, has_ca)
    judge_delivery(life, target, ended, "restore", life.keys)
    if ended.code:
        return False
    if "latest" in target.words and not options and life.other_site.timeline is None:
        check_successor(life, cluster, target.stores, ended)
    site.timeline = Timeline(site.cluster, {0: target.keys})
    return True


def check_successor(life, cluster, stores, ended):
    earlier = life.stores.backups(cluster.predecessor, *stores)
    if any(life.can_restore(each, stores) for each in earlier):
        life.require("a successor's latest names the lost cluster", "--lineage" in printed(ended))


def check_ca(life, has_ca):
    site = life.site
    if has_ca:
        is_accepted = life.hosts.accepts(site, site.credentials)
        life.require("a client connects with its old certificate", is_accepted)
    elif site.ca_key not in site.cluster.ca_keys:
        life.note("restore without the state")
        site.timeline, site.clone = Timeline(Cluster(), {}), None
    site.hand_out_certificates()


def rebuild(life, options=""):
    """Try the last recorded write, the latest backup, the newest sound one, and an empty start."""
    stores = life.draw_stores()
    targets = [latest_moment(life, stores), latest_backup(life, stores)]
    backups = life.stores.backups(life.site.cluster, *STORES)
    sound = [each for each in backups if life.can_restore(each, STORES)]
    targets += [Target(each.name, STORES, each) for each in sound[-1:]]
    if not any(restore_target(life, each, options) for each in targets if each.item):
        life.note("nothing can be restored")
        start_empty(life)


def lose_store(life, store):
    life.note(f"loss of the {store} store")
    life.has_faults = True
    shutil.rmtree(life.hosts.home / store, ignore_errors=True)
    for file in life.stores.files.values():
        if file.store == store:
            file.content = None


def lineage_option(life):
    """Without the state, only the user can tell which of several clusters is meant."""
    cluster = life.site.cluster
    is_alone = all(each.cluster is cluster for each in life.stores.items.values())
    return "" if is_alone or not cluster.lineage else f"--lineage {cluster.lineage}"


def forget_state(life):
    shutil.rmtree(life.site.state.parent, ignore_errors=True)


def lose_hosts(life):
    life.hosts.wipe(life.site)
    rebuild(life)


def lose_state(life):
    site = life.site
    forget_state(life)
    has_copy = bool(life.stores.copies_of_ca_key(site.cluster, *STORES))
    ended = life.run(f"state take-over --decrypt-with {life.key_file} {lineage_option(life)}")
    if has_copy or ended.code == 0:
        is_back = ended.code == 0 and site.ca_key == site.cluster.ca_keys[-1]
        life.require("take-over brings back the CA key", is_back)
    else:
        start_empty(life)


def lose_site(life):
    life.hosts.wipe(life.site)
    forget_state(life)
    if life.chance.random() < 0.6:
        lose_store(life, FIRST)
    rebuild(life, lineage_option(life))


def start_empty(life):
    """The hosts and the state are lost, and the user runs `apply` in place of `restore`."""
    lost = life.site.cluster
    life.hosts.wipe(life.site)
    forget_state(life)
    ended = life.build_cluster(predecessor=lost)
    if any(life.can_restore(each, STORES) for each in life.stores.backups(lost, *STORES)):
        is_named = "etcdpilot restore" in printed(ended)
        life.require("an empty start names the restore", is_named)
