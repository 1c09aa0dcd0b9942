"""The codes of `doctor` for etcd in pods."""

from etcdpilot.model.codes.explanation import Explanation
from etcdpilot.model.codes.start_codes import IS_DOWN

POD_CODES: dict[str, Explanation] = {
    "POD-001": Explanation(
        "No node can take the pod of a member",
        "The pod is Pending. No node has room for it, its volume is missing or on another node, or a rule keeps it away.",
        IS_DOWN,
        "Give it what the scheduler names. If its volume is gone for good, replace the member.",
    ),
    "POD-002": Explanation(
        "An image cannot be pulled",
        "The tag does not exist, the registry cannot be reached, or it wants a login.",
        "Every pod that moves to a node without the image stays down.",
        "Name an image that can be pulled, or add a pull secret. Then delete the pod that waits.",
    ),
    "POD-003": Explanation(
        "A pod cannot be created or started",
        "A quota or Pod Security refuses it, a replica, volume or Secret is missing, or an init container fails.",
        IS_DOWN,
        "Correct what the finding names. Kubernetes tries again by itself.",
    ),
    "POD-004": Explanation(
        "A pod is in a crash loop",
        "etcd exits, and the kubelet restarts it (CrashLoopBackOff). The finding has its last log line.",
        IS_DOWN,
        "Keep its volume: it may hold a separate history. Replace the member only if the others have your keys.",
    ),
    "POD-005": Explanation(
        "etcd was killed for lack of memory",
        "Its container was OOMKilled within the last day.",
        "All members hold the same data, so the others are close to their limit too.",
        "Raise the memory limit. Look for clients that read large ranges.",
    ),
    "POD-006": Explanation(
        "The node of a pod does not report",
        "The kubelet is silent, so the status of the pod is old. The member does not work either.",
        "A pod that is deleted with `--force` may still run, and a second one would use the same identity.",
        "Bring the node back. If it is gone for good, replace the member.",
    ),
    "POD-007": Explanation(
        "etcd has a liveness probe",
        "The kubelet restarts etcd when the probe fails. `/health` and `etcdctl endpoint health` fail without a quorum.",
        "A restart repairs nothing. It can turn one slow member into a lost quorum.",
        "Remove the liveness probe, and keep the readiness probe.",
    ),
    "POD-008": Explanation(
        "No disruption budget protects the quorum",
        "No PodDisruptionBudget selects the pods, or it lets too many of them stop.",
        "Drains of several nodes evict the members at the same time.",
        "Create a budget whose `minAvailable` is the quorum.",
    ),
    "POD-009": Explanation(
        "The data is deleted with the pod",
        "The data directory is in an `emptyDir`, on no volume, or on a deleted claim.",
        "A drain or a change of the template takes a member's data. If most pods are replaced at once, all data is gone.",
        "Run `etcdpilot backup save FILE`, and move to a cluster with persistent volumes. "
        "For a deleted claim, `etcdpilot doctor` prints the command that keeps its volume.",
    ),
    "POD-010": Explanation(
        "A stopping pod removes its member",
        "A preStop hook runs `member remove`, as in Bitnami's chart before release 11.",
        "Every restart changes the member list, and a pod that cannot add its member again stays down.",
        "Switch the hook off.",
    ),
    "POD-011": Explanation(
        "The pods of a chart cannot all be stopped",
        "The chart would delete its claims or emptyDirs, restore an old snapshot, or wait for a first pod that needs a quorum.",
        "The repaired data would be lost, or the cluster would stay down.",
        "Set the values in the message until the repair is done.",
    ),
    "POD-012": Explanation(
        "An object of the cluster has drifted",
        "A Service or the disruption budget was edited or deleted, or a StatefulSet was edited. Only etcdpilot's fields count.",
        "An edited Service can cut off all clients, and an edited budget can let a drain take the quorum.",
        "Run `etcdpilot apply`. If an earlier release wrote the object, first run the command in the finding.",
    ),
}
