"""Edits the objects of a cluster in pods, as a person with kubectl does."""

from etcdpilot.model.state.edited_objects import WRITTEN_ANNOTATION
from lab.generators.simulate.terminal import CLUSTER
from lab.generators.simulate.world.kubernetes.objects import merged

STATEFUL_SET = ("StatefulSet", f"{CLUSTER}-etcd-0")
TEMPLATE = {"template": {"spec": {"enableServiceLinks": True}}}
DRIFT = {
    "edit selector": ("Service", f"{CLUSTER}-client", {"selector": {"tier": "other"}}),
    "edit peers": ("Service", f"{CLUSTER}-peers", {"publishNotReadyAddresses": None}),
    "edit budget": ("PodDisruptionBudget", CLUSTER, {"minAvailable": 0}),
    "edit template": (*STATEFUL_SET, TEMPLATE),
}


def edit(user, name):
    user.say(name)
    kind, called, spec = DRIFT[name]
    patch(user, kind, called, {"spec": spec})


def patch(user, kind, name, change):
    objects = user.world.kubernetes.objects
    if found := objects.get(kind, name):
        objects.replace(merged(found, change))


def cuts_off_clients(user):
    service = user.world.kubernetes.objects.get("Service", f"{CLUSTER}-client")
    return service is not None and "tier" in service["spec"]["selector"]


def written_objects(user):
    kinds = ("Service", "PodDisruptionBudget", "StatefulSet")
    return [each for kind in kinds for each in user.world.kubernetes.objects.all(kind)]


def as_of_earlier_release(user):
    for each in written_objects(user):
        del each["metadata"]["annotations"][WRITTEN_ANNOTATION]
