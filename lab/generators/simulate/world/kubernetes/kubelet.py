"""Runs the container of one pod on its node."""

import base64

from lab.generators.simulate.world.kubernetes.objects import moment, name_of
from lab.generators.simulate.world.machine import File, Machine, Service, StartFailed, Unit

BACK_OFF_SECONDS = 20.0
SYNC_SECONDS = 70.0  # until a changed Secret reaches a pod that has not changed itself


def claims_in(pod):
    volumes = (each.get("persistentVolumeClaim") for each in pod["spec"].get("volumes", ()))
    return [each["claimName"] for each in volumes if each]


class Sandbox:
    """`machine` is what the container sees. An etcd on a claim is a process of the world. Other
    containers only count as running."""

    def __init__(self, kubernetes, node, pod):
        self.kubernetes, self.world, self.node, self.name = (
            kubernetes,
            kubernetes.world,
            node,
            name_of(pod),
        )
        spec = pod["spec"]
        self.container = spec["containers"][0]
        self.restarts_itself = spec.get("restartPolicy", "Always") == "Always"
        self.volume = next((kubernetes.volumes[each] for each in claims_in(pod)), None)
        self.service = node.services[self.name] = Service(is_enabled=True)
        service = spec.get("subdomain", "prod-peers")  # a forward reaches any pod by its name
        address = f"{self.name}.{service}.{pod['metadata']['namespace']}.svc"
        self.machine = Machine(address, node=node.address, services={"etcd": self.service})
        self.release = self.container["image"].rpartition(":v")[2]
        self.machine.releases["/usr/local/bin"] = self.release
        self.synced = (None, 0.0)  # the version of the pod, and the time
        self.started, self.starts, self.boots = None, 0, node.boots
        self.ending, self.log, self.obstacle, self.next_start = None, "", "", 0.0
        self.received = b""  # through a forwarded port

    @property
    def arguments(self):
        return tuple(self.container.get("args", ()))

    @property
    def is_member(self):
        folders = (
            x["mountPath"] for x in self.container.get("volumeMounts", ()) if x["name"] == "data"
        )
        return any(each.startswith(f"--data-dir={x}/") for x in folders for each in self.arguments)

    def remove(self):
        self.world.stop(self.service)
        if self.node.services.get(self.name) is self.service:
            del self.node.services[self.name]

    def run(self, pod):
        version, synced_at = self.synced
        if (
            version != pod["metadata"]["resourceVersion"]
            or self.world.seconds > synced_at + SYNC_SECONDS
        ):
            self.mount(pod)
        has_rebooted, self.boots = self.boots != self.node.boots, self.node.boots
        if self.started and (has_rebooted or (self.is_member and not self.service.process)):
            self.end(self.service.failure or "killed", 0 if self.service.failure else 137)
            if has_rebooted:  # as containerd reports it
                self.ending |= {"reason": "Unknown", "exitCode": 255}
            if self.service.restarts < 2:  # the first restart comes at once
                self.next_start = 0.0
        if has_rebooted:
            self.mount(pod)
        may_start = self.restarts_itself or not self.starts
        if may_start and not self.started and self.next_start <= self.world.seconds:
            self.start(pod)

    def mount(self, pod):
        """Returns the name of a Secret that is missing."""
        self.synced = pod["metadata"]["resourceVersion"], self.world.seconds
        paths = {each["name"]: each["mountPath"] for each in self.container.get("volumeMounts", ())}
        for volume in (each for each in pod["spec"].get("volumes", ()) if "secret" in each):
            name = volume["secret"]["secretName"]
            if (secret := self.kubernetes.objects.get("Secret", name)) is None:
                return name
            for key, content in secret.get("data", {}).items():
                self.machine.files[f"{paths[volume['name']]}/{key}"] = File(
                    base64.b64decode(content)
                )
        return ""

    def start(self, pod):
        self.obstacle = "ContainerCreating" if not self.starts and self.mount(pod) else ""
        if None in (variables := self.variables()).values():
            self.obstacle = "CreateContainerConfigError"
        if self.obstacle:
            return
        self.started, self.starts = self.world.now, self.starts + 1
        if self.arguments == ("--version",):
            self.end(f"etcd Version: {self.release}", 0)
        elif self.is_member:
            flags = (f"--{name[5:].lower().replace('_', '-')}={x}" for name, x in variables.items())
            unit = Unit(self.container["command"][0], (*flags, *self.arguments), (), "", "nonroot")
            try:
                process = self.machine.new_process(unit, self.world.number(), self.world.now)
                self.world.open_data(process, self.node.data, self.volume.key)
            except StartFailed as failure:
                self.end(str(failure), 1)
            else:
                self.service.process, self.service.failure = process, ""
                self.world.processes.append(process)

    def variables(self):
        """None for one whose ConfigMap or key is missing."""
        values = {}
        for each in self.container.get("env", ()):
            source = each.get("valueFrom", {}).get("configMapKeyRef")
            found = source and self.kubernetes.objects.get("ConfigMap", source["name"])
            values[each["name"]] = found["data"].get(source["key"]) if found else each.get("value")
        return values

    def end(self, last_line, code):
        self.ending = {
            "exitCode": code,
            "reason": "Error" if code else "Completed",
            "startedAt": moment(self.started),
            "finishedAt": moment(self.world.now),
            **({"message": last_line} if code else {}),
        }
        self.started, self.log = None, last_line
        self.next_start = self.world.seconds + BACK_OFF_SECONDS

    def status(self, pod):
        process, last = self.service.process, {"terminated": self.ending} if self.ending else {}
        is_ready = (
            bool(process and process.leader)
            if "readinessProbe" in self.container
            else bool(self.started)
        )
        if self.started:
            phase, state = "Running", {"running": {"startedAt": moment(self.started)}}
        elif self.obstacle or not self.starts:
            phase = "Running" if self.starts else "Pending"
            state = {"waiting": {"reason": self.obstacle or "ContainerCreating"}}
        elif self.restarts_itself:
            phase, state = "Running", {"waiting": {"reason": "CrashLoopBackOff"}}
        else:
            phase, state, last = "Failed" if self.ending["exitCode"] else "Succeeded", last, {}
        holding = {
            "PodScheduled": True,
            "ContainersReady": is_ready,
            "Ready": is_ready and not pod["spec"].get("readinessGates"),
        }
        container = {
            "name": self.container["name"],
            "image": self.container["image"],
            "ready": is_ready,
            "restartCount": max(self.starts - 1, 0),
            "state": state,
            "lastState": last,
        }
        conditions = [{"type": name, "status": str(holds)} for name, holds in holding.items()]
        return {"phase": phase, "conditions": conditions, "containerStatuses": [container]}
