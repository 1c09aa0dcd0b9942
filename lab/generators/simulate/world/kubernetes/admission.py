"""The admission of pods by a ResourceQuota, with the messages of the API server."""

from etcdpilot.kube.api_types import KubeForbidden
from etcdpilot.model.spec.pod_spec import amount
from lab.generators.simulate.world.kubernetes.objects import NAMESPACE, SERVER, name_of

CLAIMS = "persistentvolumeclaims"


def set_quota(objects, hard):
    """`hard`: such as {"limits.cpu": "4", "pods": "3"}. An empty one admits every pod."""
    about = {"name": "quota", "namespace": NAMESPACE}
    objects.apply({"kind": "ResourceQuota", "metadata": about, "spec": {"hard": hard}})


def limits_of(objects):
    quota = objects.get("ResourceQuota", "quota")
    return quota["spec"]["hard"] if quota else {}


def admit_claim(objects):
    most = limits_of(objects).get(CLAIMS)
    if most and len(list(objects.all("PersistentVolumeClaim"))) >= int(most):
        raise forbidden(f"exceeded quota: quota, limited: {CLAIMS}={most}")


def why_refused(objects, pod):
    """Empty if the pod is admitted."""
    hard = {name: most for name, most in limits_of(objects).items() if name != CLAIMS}
    prefix = f'pods "{name_of(pod)}" is forbidden'
    if missing := [name for name in hard if not usage(pod, name)]:
        return f"{prefix}: failed quota: quota: must specify {missing[0]} for: etcd"
    used = {name: sum(usage(each, name) for each in objects.all("Pod")) for name in hard}
    over = [x for x in hard if used[x] + usage(pod, x) > round(1000 * amount(hard[x]))]
    if not over:
        return ""
    requested = ",".join(f"{name}={usage(pod, name)}m" for name in over)
    in_use = ",".join(f"{name}={used[name]}m" for name in over)
    limited = ",".join(f"{name}={hard[name]}" for name in over)
    return f"{prefix}: exceeded quota: quota, requested: {requested}, used: {in_use}, limited: {limited}"


def usage(pod, resource):
    """In thousandths. A limit is also the default of its request."""
    if resource == "pods":
        return 1000
    side, _, name = resource.partition(".")
    resources = pod["spec"]["containers"][0].get("resources", {})
    amounts = resources.get("limits", {}) | resources.get(side, {})
    return round(1000 * amount(amounts.get(name, "0")))


def note_refusal(objects, stateful_set, why):
    """Write the event of its controller."""
    about = {"name": f"{name_of(stateful_set)}.failed", "namespace": NAMESPACE}
    event = {"kind": "Event", "metadata": about, "reason": "FailedCreate", "message": why}
    objects.apply(event | {"involvedObject": {"uid": stateful_set["metadata"]["uid"]}})


def forbidden(answer):
    error = KubeForbidden(SERVER, "Cannot create pods: Kubernetes forbids it.", why=answer)
    error.answer = answer
    return error
