"""The user meets etcdpilot only when the cluster is broken."""

import shutil

import yaml

from lab.generators.simulate.terminal import CLUSTER
from lab.generators.simulate.user import Failure

# What the user adds to the file that `adopt` prints.
ADDED = ("backup", "upkeep", "consumers")


def adopt_broken(user, pick):
    """Without the cluster file and the state directory. The hosts are still as they were built by
    hand. Returns the result, whose advice comes next; None if `adopt` has nothing to read."""
    site, machines = user.site, user.world.machines
    before, hosts = site.read(), [each["host"] for each in user.members]
    on = [each for each in hosts if machines[each].is_on]
    if not on:
        return None
    user.say("has no cluster file and no state directory")
    shutil.rmtree(site.state)
    unchanged = user.snapshot()
    result = user.type_literally(("adopt", *(hosts if pick % 2 else on), "--name", CLUSTER))
    if any("/etcdpilot/adopted/" not in each[0] for each in user.snapshot() ^ unchanged):
        raise Failure("`adopt` has changed something")
    if result.code:
        raise Failure("`adopt` does not describe a broken cluster")
    document = yaml.safe_load(result.out)
    if {(x["name"], x["host"]) for x in document["members"]} != {
        (x["name"], x["host"]) for x in before["members"]
    }:
        raise Failure("`adopt` has found other members")
    if document["adopted"]["cluster-id"] != before["adopted"]["cluster-id"]:
        raise Failure("`adopt` has found another cluster ID")
    document["etcd"]["source"] = before["etcd"]["source"]
    site.write(document | {key: before[key] for key in ADDED if key in before})
    return result
