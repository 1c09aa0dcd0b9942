"""Stands for `KubeApi`."""

from contextlib import closing, contextmanager

from etcdpilot.kube.api_types import ExecOutcome, KubeConflict, KubeRejected, KubeUnreachable
from etcdpilot.model.spec.pod_spec import DATA_LABEL
from lab.generators.simulate.world.disk import READING, WRITING
from lab.generators.simulate.world.host import NotSimulated, restored_data
from lab.generators.simulate.world.kubernetes.admission import admit_claim, forbidden, why_refused
from lab.generators.simulate.world.kubernetes.objects import (
    NAMESPACE,
    SERVER,
    copied,
    field_of,
    labels_of,
    merged,
    selects,
)
from lab.generators.simulate.world.raft_files import note_copy
from lab.generators.simulate.world.salvage import DAMAGED
from lab.generators.simulate.world.time import VirtualLoop, outside_of_loop


class MemoryKube:
    server, context, namespace, inside = SERVER, "", NAMESPACE, False

    def __init__(self, stage):
        self.stage = stage

    @property
    def world(self):
        return self.stage.world

    @property
    def kubernetes(self):
        if self.world.controller.is_dead:
            raise KubeUnreachable(SERVER, "The command is dead.")
        return self.world.kubernetes

    def blocking(self, work):
        with outside_of_loop(), closing(VirtualLoop(self.world)) as loop:
            return loop.run_until_complete(work)

    @contextmanager
    def changing(self, verb, kind, name, *, stops=False):
        """The state and the lock are not part of the cluster."""
        self.world.controller.moment()
        objects = self.kubernetes.objects
        if kind == "Lease" or "-state" in name:
            yield objects
            self.world.changes += 1
            self.world.controller.moment()
            return
        with self.world.change(f"{verb} {kind.lower()}/{name}", stops=stops):
            yield objects

    # ---- objects ----

    async def get(self, kind, namespace, name):
        return copied(self.kubernetes.objects.get(kind.name, name, namespace))

    async def list(self, kind, namespace, *, labels="", fields=""):
        kubernetes = self.kubernetes
        is_derived = kind.name == "EndpointSlice"
        return [
            copied(each)
            for each in (kubernetes.slices() if is_derived else kubernetes.objects.all(kind.name))
            if namespace in ("", each["metadata"].get("namespace"))
            and selects(labels, labels_of(each).get)
            and selects(fields, lambda path, each=each: field_of(each, path))
        ]

    def write(self, verb, document):
        with self.changing(verb, document["kind"], document["metadata"]["name"]) as objects:
            return copied(getattr(objects, verb)(document))

    def admit(self, pod):
        objects, name = self.kubernetes.objects, pod["metadata"]["name"]
        if why := why_refused(objects, pod):
            raise forbidden(why)
        if objects.get("Pod", name):
            raise KubeConflict(SERVER, f"pod/{name} exists.")

    async def create(self, document, *, dry_run=False):
        if document["kind"] == "Pod":
            self.admit(document)
            self.world.reading_pods += only_reads(document) and not dry_run
        elif document["kind"] == "PersistentVolumeClaim":
            admit_claim(self.kubernetes.objects)
        return copied(document) if dry_run else self.write("create", document)

    async def replace(self, document):
        return self.write("replace", document)

    async def apply(self, document):
        return self.write("apply", document)

    async def patch(self, kind, namespace, name, change):
        with self.changing("patch", kind.name, name, stops=True) as objects:
            found = objects.require(kind.name, namespace, name, {})
            return copied(objects.replace(merged(found, change)))

    async def delete(self, kind, namespace, name, *, uid="", version="", force=False):
        if (present := self.kubernetes.objects.get(kind.name, name, namespace)) is None:
            return False
        is_unpacked = present["metadata"].get("labels", {}).get(DATA_LABEL) == "prepared"
        may_delete = self.world.promises.may_prune or is_unpacked  # no member has had that
        if kind.name == "PersistentVolumeClaim" and not may_delete:
            self.world.promises.broken.append("A command has deleted a volume.")
        with self.changing("delete", kind.name, name, stops=True) as objects:
            found = objects.require(
                kind.name, namespace, name, {"uid": uid, "resourceVersion": version}
            )
            self.world.reading_pods += kind.name == "Pod" and only_reads(found)
            self.kubernetes.delete(found, force=force)
        return True

    async def evict(self, namespace, pod, *, uid=""):
        if (found := self.kubernetes.objects.get("Pod", pod, namespace)) is None:
            return True
        self.kubernetes.objects.require("Pod", namespace, pod, {"uid": uid})
        if not self.kubernetes.may_evict(found):
            return False
        with self.changing("evict", "Pod", pod, stops=True):
            self.kubernetes.delete(found)
        return True

    # ---- through the kubelet ----

    def sandbox(self, namespace, pod):
        sandbox = self.kubernetes.sandbox_of(
            self.kubernetes.objects.require("Pod", namespace, pod, {})
        )
        if sandbox is None or not sandbox.starts:
            raise KubeRejected(SERVER, f"The container of {pod} is waiting to start.")
        if not sandbox.node.is_on:
            raise KubeUnreachable(SERVER, f"The node of {pod} does not answer.")
        return sandbox

    async def logs(self, namespace, pod, *, container="", lines=200, previous=False, seconds=0):
        sandbox = self.sandbox(namespace, pod)
        return "" if sandbox.started and not previous else sandbox.log

    async def forward(self, namespace, pod, port):
        return Upload(self.sandbox(namespace, pod))

    async def exec(self, namespace, pod, command, *, container="", stdout=None):
        sandbox = self.sandbox(namespace, pod)
        if not sandbox.started:
            raise KubeRejected(SERVER, f"The container of {pod} does not run.")
        match command:
            case (_, "snapshot", "restore", _, _, *flags):
                with self.changing("restore a snapshot in", "Pod", pod):
                    volume = sandbox.volume
                    volume.node.data[volume.key] = restored_data(
                        self.world, sandbox.received, flags
                    )
            case ("sh", "-c", script, _, *arguments) if script in READING:
                return ExecOutcome(0, READING[script](sandbox.volume.disk, *arguments), b"")
            case ("sh", "-c", script, _, *arguments) if script in WRITING:
                with self.changing("change kept copies in", "Pod", pod):
                    return ExecOutcome(0, WRITING[script](sandbox.volume.disk, *arguments), b"")
            case ("sh", "-c", script, _, _) if "member/wal" in script:
                if (data := sandbox.volume.data) is None:
                    return ExecOutcome(0, b"", b"")
                names = ("db", DAMAGED) if data.is_damaged else ("db",)
                return ExecOutcome(0, " ".join(f"member/snap/{x}" for x in names).encode(), b"")
            case ("cat", path):  # the database contains the whole log
                if path.endswith("/db"):
                    note_copy(sandbox.volume.data)
                    await stdout(self.world.database(sandbox.volume.data.store, "survivor"))
            case (_, "check", "v2store", *_):
                pass
            case _:
                raise NotSimulated(f"{command[:3]} in a pod")
        return ExecOutcome(0, b"", b"")


def only_reads(pod):
    mounts = [x for each in pod["spec"]["containers"] for x in each.get("volumeMounts", ())]
    return bool(mounts) and all(each.get("readOnly") for each in mounts)


class Upload:
    """A connection to the peer port of the etcd that receives a snapshot."""

    def __init__(self, sandbox):
        self.sandbox = sandbox

    async def write(self, data):
        self.sandbox.received += data

    async def read(self):
        return b"HTTP/1.1 204 No Content\r\n\r\n"

    async def close(self):
        pass
