"""The CustomResourceDefinition of `EtcdCluster`.

The API server keeps all keys of a spec, and the operator checks them like those of a cluster file.
With a complete schema, the server would silently drop a misspelt key.
"""

from __future__ import annotations

from etcdpilot.kube.interface import DEFINITION, KubeObject
from etcdpilot.model.spec.pods import GROUP
from etcdpilot.model.spec.resources import MOST_MEMBERS, VERSION
from etcdpilot.workflows.context.resources import ETCD_CLUSTER

ANY = {"x-kubernetes-preserve-unknown-fields": True}
COLUMNS = (
    ("Phase", "string", ".status.phase"),
    ("Voters", "integer", ".status.voters"),
    ("Working", "integer", ".status.workingVoters"),
    ("Version", "string", ".status.version"),
    ("Approve", "string", '.status.conditions[?(@.type=="ApprovalNeeded")].status'),
    ("Age", "date", ".metadata.creationTimestamp"),
)
SECTIONS = {
    "etcd": "Release and options of etcd.",
    "hosts": "Images, volumes, resources and placement of the pods.",
    "tls": "Certificates.",
    "backup": "Where backups go, how often they are taken, and which ones stay.",
    "upkeep": "What the operator may change without a person.",
    "auth": "Users and roles of etcd.",
}
LISTS = {
    "member-list": "The members one by one, in place of members.",
    "consumers": "Clients that use the cluster. Each gets a Secret.",
}


def definition() -> KubeObject:
    version = {
        "name": VERSION,
        "served": True,
        "storage": True,
        "subresources": {
            "status": {},
            "scale": {"specReplicasPath": ".spec.members", "statusReplicasPath": ".status.voters"},
        },
        "additionalPrinterColumns": [
            {"name": name, "type": kind, "jsonPath": path} for name, kind, path in COLUMNS
        ],
        "schema": {"openAPIV3Schema": schema()},
    }
    return {
        "apiVersion": DEFINITION.api_version,
        "kind": DEFINITION.name,
        "metadata": {
            "name": f"{ETCD_CLUSTER.plural}.{GROUP}",
            # Without the definition, Kubernetes would delete all resources.
            "annotations": {"helm.sh/resource-policy": "keep"},
        },
        "spec": {
            "group": GROUP,
            "scope": "Namespaced",
            "names": {
                "kind": ETCD_CLUSTER.name,
                "plural": ETCD_CLUSTER.plural,
                "singular": ETCD_CLUSTER.name.lower(),
            },
            "versions": [version],
        },
    }


def schema() -> KubeObject:
    members = {
        "description": "How many members. Three survive one failure, and five survive two.",
        "type": "integer",
        "minimum": 1,
        "maximum": MOST_MEMBERS,
    }
    sections = {
        name: {"description": text, "type": "object", **ANY} for name, text in SECTIONS.items()
    }
    lists = {
        name: {"description": text, "type": "array", "items": {"type": "object", **ANY}}
        for name, text in LISTS.items()
    }
    spec = {
        "description": "A cluster file of etcdpilot.",
        "type": "object",
        **ANY,
        "properties": {"members": members, **sections, **lists},
    }
    status = {"description": "What the operator has seen and done.", "type": "object", **ANY}
    return {
        "description": "An etcd cluster. Deleting it deletes neither pods nor data.",
        "type": "object",
        "required": ["spec"],
        "properties": {"spec": spec, "status": status},
    }
