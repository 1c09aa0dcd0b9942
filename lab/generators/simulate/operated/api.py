"""What the simulated Kubernetes needs for an operator: a status, events, and quotas."""

from etcdpilot.kube.api_types import KubeForbidden
from lab.generators.simulate.world.kubernetes.admission import note_refusal
from lab.generators.simulate.world.kubernetes.api import MemoryKube
from lab.generators.simulate.world.kubernetes.control import Kubernetes
from lab.generators.simulate.world.kubernetes.objects import SERVER, copied, merged, name_of

FORBIDDEN_CLASS = "missing"


class AdmittingKubernetes(Kubernetes):
    used_up = ()  # the kinds of which a quota allows no new objects
    is_store_down = False
    operator_events = ()  # of the present round

    def refusal(self, kind, spec):
        if kind in self.used_up:
            return "failed quota: limits"
        return "no such PriorityClass" if spec.get("priorityClassName") == FORBIDDEN_CLASS else ""

    def control(self, stateful_set):
        why = self.refusal("Pod", stateful_set["spec"]["template"]["spec"])
        if not why or self.objects.get("Pod", f"{name_of(stateful_set)}-0"):
            super().control(stateful_set)
            return
        stateful_set["status"] = {"observedGeneration": stateful_set["metadata"]["generation"]}
        note_refusal(self.objects, stateful_set, why)


class OperatorKube(MemoryKube):
    async def create(self, document, **options):
        if document["kind"] == "Event":
            self.kubernetes.operator_events += (document,)
            return document
        if why := self.kubernetes.refusal(document["kind"], document.get("spec", {})):
            raise KubeForbidden(SERVER, "Kubernetes forbids it.", why=why)
        return await super().create(document, **options)

    async def patch(self, kind, namespace, name, change, part=""):
        if part != "status":
            return await super().patch(kind, namespace, name, change)
        self.world.controller.moment()
        objects = self.kubernetes.objects
        before = objects.require(kind.name, namespace, name, change["metadata"])
        return copied(objects.put(merged(before, {"status": change["status"]})))
