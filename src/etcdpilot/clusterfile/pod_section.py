"""The section `hosts.kubernetes` of a cluster file, and the short form `members: 3`."""

import re
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, Field, WithJsonSchema

from etcdpilot.clusterfile import fields
from etcdpilot.clusterfile.fields import matching
from etcdpilot.clusterfile.file_problems import Report
from etcdpilot.clusterfile.sections import (
    ANY_SCALAR,
    Flag,
    Host,
    LocalPath,
    Section,
    absolute_path,
    optional,
)
from etcdpilot.model.spec import pod_spec

MOST_MEMBERS = 15
DNS_LABEL = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")
OBJECT_NAME = re.compile(r"[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?")
LABEL_VALUE = re.compile(r"([A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?)?")
LABEL_KEY = re.compile(rf"({OBJECT_NAME.pattern}/)?(?=.){LABEL_VALUE.pattern}")
IMAGE = re.compile(r"[A-Za-z0-9](\{version\}|[A-Za-z0-9._:/@+-]){0,400}")
CONTEXT = re.compile(r"[A-Za-z0-9][A-Za-z0-9 ._:/@+=-]{0,252}")
OUR_LABELS = (f"{pod_spec.GROUP}/", "app.kubernetes.io/component")


namespace_name = matching(
    DNS_LABEL, "a namespace", "use up to 63 lowercase letters, digits and hyphens"
)
context_name = matching(CONTEXT, "a context", "use letters, digits and . _ : / @ + = -")
any_image = matching(IMAGE, "an image", "write it as REGISTRY/PATH")
quantity = matching(
    pod_spec.QUANTITY, "a quantity", "write it as Kubernetes does, such as 2Gi, or 500m for CPU"
)
object_name = matching(
    OBJECT_NAME, "a name in Kubernetes", "use lowercase letters, digits, dots and hyphens"
)


def etcd_image(text: str) -> str:
    """A fixed tag or digest would not follow `etcd.version`, which the plans rely on."""
    last = any_image(text).rpartition("/")[2]
    if "@" in text or (":" in last and "{version}" not in text):
        raise ValueError(
            f"{fields.shown(text)} names one release; remove its tag, or write {{version}} in it, "
            "and set etcd.version"
        )
    return text


def own_key(text: str) -> str:
    if text.startswith(OUR_LABELS):
        raise ValueError(f"etcdpilot sets {fields.shown(text)} itself; remove it")
    return text


ObjectName = Annotated[str, AfterValidator(object_name)]
LabelKey = Annotated[str, AfterValidator(matching(LABEL_KEY, "a key", "write it as PREFIX/NAME"))]
OwnKey = Annotated[LabelKey, AfterValidator(own_key)]
label_value = matching(LABEL_VALUE, "a value of a label", "use up to 63 letters, digits and . _ -")
LabelValue = Annotated[str, AfterValidator(label_value), ANY_SCALAR]
AnnotationValue = Annotated[str, AfterValidator(fields.visible), ANY_SCALAR]
Quantity = Annotated[str, AfterValidator(quantity), WithJsonSchema({"type": ["string", "number"]})]
Seconds = Annotated[
    str,
    AfterValidator(matching(re.compile(r"[0-9]{1,9}"), "a number", "write whole seconds")),
    WithJsonSchema({"type": "integer"}),
]
UserId = Annotated[
    str,
    AfterValidator(
        matching(re.compile(r"auto|[1-9][0-9]{0,9}"), "a user", "write an ID above 0, or auto")
    ),
    WithJsonSchema({"type": ["string", "integer"]}),
]


class AmountsSection(Section):
    """As in a container."""

    cpu: Quantity | None = optional("Cores, such as 500m.")
    memory: Quantity | None = optional("Bytes, such as 1Gi.")
    ephemeral_storage: Quantity | None = optional("Bytes for the log on the node.")


class ResourcesSection(Section):
    """Of each member. Default: requests of 100m and 256Mi, and no limits."""

    requests: AmountsSection | None = None
    limits: AmountsSection | None = None


class StorageSection(Section):
    """The volume of each member."""

    storage_class: ObjectName | None = Field(
        None, alias="class", description="StorageClass of new volumes. Default: the default one."
    )
    size: Quantity | None = optional("Volumes grow to this size, if their class allows it.", "8Gi")


class TolerationSection(Section):
    """As in a pod."""

    key: LabelKey | None = optional("Key of the taint.")
    operator: Literal["Equal", "Exists"] | None = optional(
        "Exists: with any value. Default: Equal."
    )
    value: LabelValue | None = optional("Value of the taint.")
    effect: Literal["NoSchedule", "PreferNoSchedule", "NoExecute"] | None = optional(
        "Effect of the taint. Default: any."
    )
    seconds: Seconds | None = Field(
        None, alias="tolerationSeconds", description="How long a pod stays with NoExecute."
    )


class PodsSection(Section):
    """Where and how the pods run. Only with `kind: kubernetes`."""

    namespace: Annotated[str, AfterValidator(namespace_name)] = Field(
        description="The namespace of all objects. It must exist."
    )
    context: Annotated[str, AfterValidator(context_name)] | None = optional(
        "Context in the kubeconfig. Default: the current one."
    )
    kubeconfig: LocalPath | None = optional(
        "Default: $KUBECONFIG, ~/.kube/config, or in a pod its service account."
    )
    image: Annotated[str, AfterValidator(etcd_image)] | None = optional(
        "Repository of etcd's image, whose tags are like v3.6.18. For other tags, write the whole name with "
        "{version} in it. From etcd 3.8 on, registry.k8s.io/etcd takes the place of the default.",
        pod_spec.OFFICIAL_IMAGE,
    )
    tools_image: Annotated[str, AfterValidator(any_image)] | None = optional(
        "An image with sh and the tools of BusyBox or coreutils, with which volumes are read. Members do not use it.",
        pod_spec.USUAL_TOOLS,
    )
    pull_policy: Literal["IfNotPresent", "Always", "Never"] | None = optional(
        "With Always, no member can start while the registry is down.", "IfNotPresent"
    )
    pull_secrets: list[ObjectName] | None = optional("Secrets with logins for the registry.")
    resources: ResourcesSection | None = None
    storage: StorageSection | None = None
    node_selector: dict[LabelKey, LabelValue] | None = optional("Labels that a node must have.")
    tolerations: list[TolerationSection] | None = optional("Taints that a node may have.")
    one_per_node: Flag | None = optional(
        "false: members may share a node, and then fail together.", True
    )
    priority_class: ObjectName | None = optional("PriorityClass of the pods.")
    labels: dict[OwnKey, LabelValue] | None = optional("More labels for the pods.")
    annotations: dict[OwnKey, AnnotationValue] | None = optional("Annotations for the pods.")
    run_as: UserId | None = optional(
        "ID of the user and the group of etcd. auto: Kubernetes assigns them, as OpenShift does.",
        pod_spec.NOBODY,
    )
    cluster_domain: Host | None = optional(
        "DNS domain of Kubernetes, for the SANs of certificates.", "cluster.local"
    )
    resource: ObjectName | None = optional(
        "Only in the file that etcdpilot makes from an EtcdCluster: its UID and generation."
    )


def secret_template(text: str) -> str:
    object_name(text.replace("{name}", "name"))
    return text


class SecretsSection(Section):
    """Secrets in the namespace of the cluster with tls.crt, tls.key and ca.crt, as cert-manager
    writes them. {name} stands for the name of each member. Only with `kind: kubernetes`."""

    server: Annotated[str, AfterValidator(secret_template)] = Field(
        description="Of the server certificate, such as prod-{name}-server."
    )
    peer: Annotated[str, AfterValidator(secret_template)] | None = optional(
        "Of the peer certificate. Default: `server`."
    )
    operator: ObjectName = Field(
        description="Of a client certificate for etcdpilot itself, with the common name root. Its ca.crt is the CA of "
        "all servers and clients."
    )
    clients: list[ObjectName] | None = optional(
        "Of your clients' certificates. An old CA stays trusted while one of them needs it."
    )


def pods_spec(section: PodsSection, folder: str) -> pod_spec.PodsSpec:
    usual, storage = pod_spec.PodsSpec(section.namespace), section.storage or StorageSection()
    requests = AmountsSection(cpu="100m", memory="256Mi")
    resources = section.resources or ResourcesSection(requests=requests)
    return pod_spec.PodsSpec(
        namespace=section.namespace,
        context=section.context or "",
        kubeconfig=absolute_path(folder, section.kubeconfig),
        image=section.image or usual.image,
        tools_image=section.tools_image or pod_spec.USUAL_TOOLS,
        pull_policy=section.pull_policy or usual.pull_policy,
        pull_secrets=tuple(section.pull_secrets or ()),
        requests=amounts(resources.requests),
        limits=amounts(resources.limits),
        storage_class=storage.storage_class or "",
        storage_size=storage.size or usual.storage_size,
        node_selector=tuple(sorted((section.node_selector or {}).items())),
        tolerations=tuple(map(toleration, section.tolerations or ())),
        one_per_node=section.one_per_node is not False,
        priority_class=section.priority_class or "",
        labels=tuple(sorted((section.labels or {}).items())),
        annotations=tuple(sorted((section.annotations or {}).items())),
        run_as=None if section.run_as == "auto" else int(section.run_as or pod_spec.NOBODY),
        cluster_domain=section.cluster_domain or usual.cluster_domain,
        resource=section.resource or "",
    )


def amounts(section: AmountsSection | None) -> tuple[tuple[str, str], ...]:
    return tuple(section.model_dump(by_alias=True, exclude_none=True).items()) if section else ()


def toleration(section: TolerationSection) -> pod_spec.Toleration:
    texts = (section.key, section.operator, section.value, section.effect)
    key, operator, value, effect = (each or "" for each in texts)
    seconds = int(section.seconds) if section.seconds else None
    return pod_spec.Toleration(key, operator, value, effect, seconds)


def with_counted_members(value: dict[str, Any], report: Report) -> dict[str, Any]:
    """The content of a cluster file, with the list that `members: 3` stands for."""
    hosts, count = value.get("hosts"), value.get("members")
    if (
        not (isinstance(count, str) and isinstance(hosts, dict))
        or hosts.get("kind") != "kubernetes"
    ):
        return value
    if not re.fullmatch(r"[0-9]{1,2}", count) or not 0 < int(count) <= MOST_MEMBERS:
        report.error(("members",), f"should be a list, or a number from 1 to {MOST_MEMBERS}")
        count = "1"
    return value | {"members": [{"name": name} for name in pod_spec.numbered_members(int(count))]}
