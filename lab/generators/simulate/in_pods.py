"""What differs for the user of a cluster in Kubernetes: its file, its commands and its faults."""

from lab.generators.simulate.terminal import CLUSTER
from lab.generators.simulate.variants import HOSTS
from lab.generators.simulate.world.kubernetes.objects import NAMESPACE, labels_of, name_of

NODES = HOSTS[:10]
HOSTS_SECTION = {"kind": "kubernetes", "kubernetes": {"namespace": NAMESPACE}}
# They name hosts, or need timers or certificates of others.
NOT_DRAWN = (
    *("up", "migrate", "member update", "backup collect", "backup schedule"),
    *("pki request", "pki import", "edit data", "edit certificates", "edit password"),
)
FAULTS = {"evict": 3, "delete pods": 1, "delete claim": 2, "other laptop": 2}


def member_names(document):
    members = document["members"]
    if isinstance(members, int):
        return [f"etcd-{number}" for number in range(members)]
    return [each["name"] for each in members]


def members_of(site):
    """The `host` of each is the node of its volume, or any node before it has one."""
    kubernetes = site.world.kubernetes
    volumes = {
        name: kubernetes.volumes.get(claim_of(kubernetes, name))
        for name in member_names(site.read())
    }
    return [
        {"name": name, "host": each.node.address if each else NODES[-1]}
        for name, each in volumes.items()
    ]


def claim_of(kubernetes, member):
    """The one in use, or else the newest that is not being restored; empty if it has none."""
    own = (
        each
        for each in kubernetes.objects.all("PersistentVolumeClaim")
        if labels_of(each)["etcdpilot.invalid/member"] == member
        and labels_of(each)["etcdpilot.invalid/data"] != "prepared"
    )
    ranked = sorted(own, key=lambda each: labels_of(each)["etcdpilot.invalid/data"] == "current")
    return name_of(ranked[-1]) if ranked else ""


def fault(user, name, member):
    """Returns False for a fault that is the same as on hosts."""
    kubernetes, own = user.world.kubernetes, f"{CLUSTER}-{member}"
    objects = kubernetes.objects
    pod = objects.get("Pod", f"{own}-0")
    match name:
        case "stop" if found := objects.get("StatefulSet", own):
            user.say(f"kubectl scale statefulset/{own} --replicas=0")
            objects.replace(found | {"spec": found["spec"] | {"replicas": 0}})
        case "evict" if pod and kubernetes.may_evict(pod) and not kubernetes.is_misinformed():
            with user.world.change(f"a drain that the budget allows evicts {member}"):
                user.say(f"a drain evicts the pod of {member}")
                kubernetes.delete(pod)
        case "delete pods":
            user.say("kubectl delete pods --all")
            for each in objects.all("Pod"):
                kubernetes.delete(each)
        case "delete claim" if claim := claim_of(kubernetes, member):
            user.say(f"kubectl delete pvc/{claim} pod/{own}-0")
            for each in filter(None, (objects.get("PersistentVolumeClaim", claim), pod)):
                kubernetes.delete(each)
        case "other laptop":
            user.say("goes on with the same cluster file on another laptop")
            user.site.lose_local_state()
        case "forget":
            user.say("loses the password of root")
            secret = objects.get("Secret", f"{CLUSTER}-state") or {"data": {}}
            secret["data"] = {key: x for key, x in secret["data"].items() if not is_of_root(key)}
        case _:
            return name in (*FAULTS, "stop")
    return True


def is_of_root(key):
    return key.startswith("passwords") and "root" in key


def lose_state(user):
    objects = user.world.kubernetes.objects
    if secret := objects.get("Secret", f"{CLUSTER}-state"):
        objects.remove(secret)
