"""The CustomResourceDefinition of `EtcdCluster`."""

from etcdpilot.clusterfile.resource_schema import ANY, spec_schema
from etcdpilot.kube.api_types import DEFINITION, KubeObject
from etcdpilot.model.spec.pod_spec import GROUP
from etcdpilot.model.spec.resources import VERSION
from etcdpilot.workflows.context.operated_clusters import ETCD_CLUSTER

COLUMNS = (
    ("Phase", "string", ".status.phase"),
    ("Voters", "integer", ".status.voters"),
    ("Working", "integer", ".status.workingVoters"),
    ("Version", "string", ".status.version"),
    ("Approve", "string", '.status.conditions[?(@.type=="ApprovalNeeded")].status'),
    ("Warnings", "integer", ".status.warningCount"),
    ("Backup", "date", ".status.lastBackup.time"),
    ("Age", "date", ".metadata.creationTimestamp"),
)


def first_status() -> KubeObject:
    """Return the status of a new resource. Without one, kstatus would take it for ready."""
    conditions = [
        {
            "type": kind,
            "status": holds,
            "reason": "Pending",
            "message": "No operator has seen this resource yet.",
            "observedGeneration": 0,
            "lastTransitionTime": "1970-01-01T00:00:00Z",
        }
        for kind, holds in (("Ready", "False"), ("Reconciling", "True"), ("Stalled", "False"))
    ]
    return {"observedGeneration": 0, "conditions": conditions}


def definition() -> KubeObject:
    status = {
        "description": "What the operator has seen and done.",
        "type": "object",
        **ANY,
        "default": first_status(),
    }
    schema = {
        "description": "An etcd cluster. Deleting it deletes neither pods nor data.",
        "type": "object",
        "required": ["spec"],
        "properties": {"spec": spec_schema(), "status": status},
    }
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
        "schema": {"openAPIV3Schema": schema},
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
