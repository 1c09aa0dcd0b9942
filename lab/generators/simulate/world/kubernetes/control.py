"""The control plane: the controller of StatefulSets, the scheduler, local volumes and budgets."""

from dataclasses import dataclass

from etcdpilot.model.spec.pod_spec import VOLUME_PATH
from lab.generators.simulate.world.disk import Disk, is_within, rename
from lab.generators.simulate.world.kubernetes.admission import note_refusal, why_refused
from lab.generators.simulate.world.kubernetes.kubelet import Sandbox, claims_in
from lab.generators.simulate.world.kubernetes.objects import (
    NAMESPACE,
    Objects,
    has_labels,
    is_ending,
    labels_of,
    moment,
    name_of,
    owner_of,
)
from lab.generators.simulate.world.machine import Machine

REACTION_SECONDS = 0.5  # until a pod that was deleted has a successor
SILENT_SECONDS, EVICTED_SECONDS = 50.0, 350.0  # after a node's last report
GRACE_SECONDS = 30
HOSTNAME = "kubernetes.io/hostname"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


@dataclass(eq=False)
class Volume:
    """Its data is among that of its node, under a key with a dot unless a member runs with it."""

    node: Machine
    key: str

    @property
    def data(self):
        return self.node.data.get(self.key)

    @property
    def disk(self):
        return Disk(self.node.data, self.key, f"{VOLUME_PATH}/data")

    def rename(self, key):
        rename(self.node.data, self.key, key)
        self.key = key


class Kubernetes:
    def __init__(self, world, nodes):
        self.world, self.objects = world, Objects(world)
        self.nodes = [world.machines[each] for each in nodes]
        self.volumes = {}  # by claim
        self.sandboxes = {}  # by the UID of their pod, which may have been deleted by force
        self.last_reports = {}  # of nodes that are off
        self.successors_at = 0.0

    def react(self):
        """Called after every change, and when time has passed."""
        for node in self.nodes:
            if node.is_on:
                self.last_reports.pop(node, None)
            else:
                self.last_reports.setdefault(node, self.world.seconds)
        for pod in self.objects.all("Pod"):
            self.look_after(pod)
        self.clean_up()
        for each in self.objects.all("StatefulSet"):
            self.control(each)
        for pod in self.objects.all("Pod"):
            if not self.sandbox_of(pod) and not is_ending(pod):
                self.schedule(pod)
            if (sandbox := self.sandbox_of(pod)) and sandbox.node.is_on:
                sandbox.run(pod)

    def report(self):
        """The kubelets write the status of their pods."""
        for pod in self.objects.all("Pod"):
            if (sandbox := self.sandbox_of(pod)) and sandbox.node.is_on:
                pod["status"] = sandbox.status(pod)

    def sandbox_of(self, pod):
        return self.sandboxes.get(pod["metadata"]["uid"])

    def machine_at(self, host):
        """The pod that has this DNS name."""
        pod = self.objects.get("Pod", host.partition(".")[0])
        sandbox = pod and self.sandbox_of(pod)
        return sandbox.machine if sandbox and sandbox.machine.address == host else None

    def delete(self, document, *, force=False):
        if document["kind"] == "Pod" and not force:
            end = moment(self.world.now + GRACE_SECONDS)
            document["metadata"].setdefault("deletionTimestamp", end)
        elif document["kind"] == "PersistentVolumeClaim":
            document["metadata"].setdefault("deletionTimestamp", moment(self.world.now))
        else:
            self.objects.remove(document)

    def may_evict(self, pod):
        for budget in self.objects.all("PodDisruptionBudget"):
            labels = budget["spec"]["selector"]["matchLabels"]
            ready = [x for x in self.objects.all("Pod") if has_labels(x, labels) and is_ready(x)]
            is_running = pod["status"].get("phase") == "Running"
            left = len(ready) - is_ready(pod)
            if has_labels(pod, labels) and is_running and left < budget["spec"]["minAvailable"]:
                return False
        return True

    def slices(self):
        """Yield the EndpointSlice of each Service."""
        for service in self.objects.all("Service"):
            selector = service["spec"].get("selector")
            pods = (x for x in self.objects.all("Pod") if selector and has_labels(x, selector))
            labels = {"kubernetes.io/service-name": name_of(service)}
            yield {
                "metadata": service["metadata"] | {"labels": labels},
                "endpoints": [
                    {"targetRef": {"name": name_of(x)}, "conditions": {"ready": is_ready(x)}}
                    for x in pods
                ],
            }

    def is_misinformed(self):
        """For a while after its node has died, a pod is still ready, and counts for the budget."""
        ready = filter(is_ready, self.objects.all("Pod"))
        return any(not self.sandbox_of(pod).node.is_on for pod in ready)

    def has_doomed_volume(self):
        """Tell whether only a ready pod keeps a deleted claim from going."""
        deleted = {name_of(x) for x in self.objects.all("PersistentVolumeClaim") if is_ending(x)}
        holders = (pod for pod in self.objects.all("Pod") if deleted & set(claims_in(pod)))
        return bool(deleted) and any(is_ready(pod) and not is_ending(pod) for pod in holders)

    def look_after(self, pod):
        sandbox, owner = self.sandbox_of(pod), owner_of(pod)
        owners = {x["metadata"]["uid"]: x for x in self.objects.all("StatefulSet")}
        if owner and not (owner in owners and owners[owner]["spec"]["replicas"]):
            self.delete(pod)
        if sandbox is None or sandbox.node.is_on:
            if is_ending(pod):
                self.objects.remove(pod)
                self.successors_at = self.world.seconds + REACTION_SECONDS
            return
        silence = self.world.seconds - self.last_reports[sandbox.node]
        for each in pod["status"].get("conditions", ()):
            if each["type"] == "Ready" and silence >= SILENT_SECONDS:
                each["status"] = "False"
        if silence >= EVICTED_SECONDS and not is_ending(pod):
            ago = silence - EVICTED_SECONDS
            pod["metadata"]["deletionTimestamp"] = moment(self.world.now - ago + GRACE_SECONDS)
            eviction = {
                "type": "DisruptionTarget",
                "status": "True",
                "reason": "DeletionByTaintManager",
            }
            pod["status"].setdefault("conditions", []).append(eviction)

    def clean_up(self):
        pods = {each["metadata"]["uid"]: each for each in self.objects.all("Pod")}
        for uid in self.sandboxes.keys() - pods.keys():
            self.sandboxes.pop(uid).remove()
        mounted = {
            claim for pod in pods.values() if self.sandbox_of(pod) for claim in claims_in(pod)
        }
        for claim in self.objects.all("PersistentVolumeClaim"):
            name = name_of(claim)
            volume = self.volumes.get(name)
            if is_ending(claim) and name not in mounted:
                self.objects.remove(claim)
                if self.volumes.pop(name, None):
                    for key in [x for x in volume.node.data if is_within(x, volume.key)]:
                        del volume.node.data[key]
            elif volume:
                state = labels_of(claim).get("etcdpilot.invalid/data")
                volume.rename(name if state == "current" else f"{name}.{state}")
                size = claim["spec"]["resources"]["requests"]
                claim["spec"]["volumeName"] = f"pvc-{claim['metadata']['uid']}"
                claim["status"] = {"phase": "Bound", "capacity": dict(size)}

    def control(self, stateful_set):
        about, spec = stateful_set["metadata"], stateful_set["spec"]
        stateful_set["status"] = {"observedGeneration": about["generation"]}
        name = f"{about['name']}-0"
        is_due = self.world.seconds >= self.successors_at
        if not (spec["replicas"] and is_due) or self.objects.get("Pod", name):
            return
        owner = {"kind": "StatefulSet", "name": about["name"], "uid": about["uid"]}
        own = {"name": name, "namespace": NAMESPACE, "ownerReferences": [owner]}
        pod = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": spec["template"]["metadata"] | own,
            "spec": spec["template"]["spec"] | {"hostname": name, "subdomain": spec["serviceName"]},
        }
        if why := why_refused(self.objects, pod):
            note_refusal(self.objects, stateful_set, why)
        else:
            self.objects.create(pod)

    def schedule(self, pod):
        """On the first node that fits. Preferences are ignored, as a full cluster would."""
        claims = [self.objects.get("PersistentVolumeClaim", each) for each in claims_in(pod)]
        node = next((each for each in self.nodes if self.fits(pod, each)), None)
        if node is None or not all(map(can_be_mounted, claims)):
            why = "0/10 nodes are available." if all(claims) else "persistentvolumeclaim not found"
            unscheduled = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}
            pod["status"] = {"phase": "Pending", "conditions": [unscheduled | {"message": why}]}
            return
        for name in claims_in(pod):
            self.volumes.setdefault(name, Volume(node, f"{name}.new"))
        pod["spec"]["nodeName"], pod["status"] = node.address, {"phase": "Pending"}
        self.sandboxes[pod["metadata"]["uid"]] = Sandbox(self, node, pod)
        self.clean_up()

    def fits(self, pod, node):
        if named := pod["spec"].get("nodeName"):
            return named == node.address
        if not node.is_on or node.address in avoided_nodes(pod):
            return False
        if pod["spec"].get("nodeSelector", {}).get(HOSTNAME, node.address) != node.address:
            return False
        if any(self.volumes[x].node is not node for x in claims_in(pod) if x in self.volumes):
            return False
        neighbours = [
            x for x in self.objects.all("Pod") if x["spec"].get("nodeName") == node.address
        ]
        return not any(repels(pod, each) or repels(each, pod) for each in neighbours)


def can_be_mounted(claim):
    """Only the default StorageClass exists."""
    return claim and not is_ending(claim) and "storageClassName" not in claim["spec"]


def is_ready(pod):
    conditions = pod["status"].get("conditions", ())
    return {"type": "Ready", "status": "True"} in conditions and not is_ending(pod)


def avoided_nodes(pod):
    affinity = pod["spec"].get("affinity", {}).get("nodeAffinity", {}).get(REQUIRED, {})
    fields = (
        each for term in affinity.get("nodeSelectorTerms", ()) for each in term["matchFields"]
    )
    return {name for each in fields if each["operator"] == "NotIn" for name in each["values"]}


def repels(pod, other):
    terms = pod["spec"].get("affinity", {}).get("podAntiAffinity", {}).get(REQUIRED, ())
    return any(matches(term["labelSelector"], other) for term in terms)


def matches(selector, pod):
    for each in selector.get("matchExpressions", ()):
        value = labels_of(pod).get(each["key"])
        is_in = value in each["values"] if "values" in each else value is not None
        if is_in != (each["operator"] in ("In", "Exists")):
            return False
    return has_labels(pod, selector.get("matchLabels", {}))
