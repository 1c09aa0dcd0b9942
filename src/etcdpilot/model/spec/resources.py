"""The names of the resource `EtcdCluster`, and of the annotations by which people steer its
operator."""

import json
from collections.abc import Mapping
from enum import Enum

from msgspec import Struct

from etcdpilot.model.advice import Command
from etcdpilot.model.spec.pod_spec import GROUP

VERSION = "v1alpha1"
MOST_MEMBERS = 9

PAUSED = f"{GROUP}/paused"  # "true": the operator only looks
REQUEST = f"{GROUP}/request"  # such as "restore latest": the operator makes its plan
APPROVE = f"{GROUP}/approve"  # the digest of that plan
ACCEPT = f"{GROUP}/accept"  # names of warnings, separated by commas
# Flux removes the fields of its resources that a manager named `kubectl…` has written.
OWN_MANAGER = "--field-manager=etcdpilot"


class OnDemand(Enum):
    """A task that needs no approval. Each new value of its annotation runs it, in this order."""

    BACKUP = "backup"
    REPAIR_BACKUPS = "repair-backups"
    DRILL = "drill"
    DIAGNOSE = "diagnose"

    @property
    def annotation(self) -> str:
        return f"{GROUP}/{self.value}"


ANNOTATIONS = (PAUSED, REQUEST, APPROVE, ACCEPT, *(each.annotation for each in OnDemand))


class ResourceName(Struct, frozen=True):
    """`context`: of the kubeconfig, if it is not the current one. `has_store`: without one in
    its spec, no annotation can take or restore a backup."""

    namespace: str
    name: str
    context: str = ""
    has_store: bool = True

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}"

    @property
    def as_file(self) -> str:
        """The value of -f that selects it."""
        return f"etcdcluster/{self.key}" + (f"@{self.context}" if self.context else "")

    def kubectl(self, verb: str, *words: str) -> Command:
        command = Command.shell("kubectl {} -n {} etcdcluster {}", verb, self.namespace, self.name)
        if verb in ("annotate", "patch", "edit"):
            command = command.plus(OWN_MANAGER)
        return command.option("--context", self.context).plus("{}", words)

    def in_namespace(self, *words: str) -> Command:
        """Return a command of kubectl about another object beside the resource."""
        command = Command.shell("kubectl {} -n {}", words, self.namespace)
        return command.option("--context", self.context)

    def patch(self, spec: Mapping[str, object]) -> Command:
        change = json.dumps({"spec": spec}, separators=(",", ":"))
        return self.kubectl("patch", "--type=merge", "-p", change)

    def annotate(self, name: str, value: str | None) -> Command:
        """None removes the annotation."""
        if value is None:
            return self.kubectl("annotate", f"{name}-")
        return self.kubectl("annotate", "--overwrite", f"{name}={value}")
