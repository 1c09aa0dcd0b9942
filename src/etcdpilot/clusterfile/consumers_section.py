"""The section `consumers` of a cluster file: programs that use the cluster."""

import re
from collections.abc import Iterator, Sequence
from copy import replace
from typing import Annotated, Literal

from pydantic import AfterValidator, Field

from etcdpilot.clusterfile import fields
from etcdpilot.clusterfile.draft import ClusterDraft
from etcdpilot.clusterfile.fields import matching
from etcdpilot.clusterfile.file_problems import Path, Report
from etcdpilot.clusterfile.pod_section import OBJECT_NAME, ObjectName, namespace_name
from etcdpilot.clusterfile.sections import (
    Host,
    LocalPath,
    Name,
    OwnDirectory,
    RemotePath,
    Section,
    SshSection,
    SubjectPart,
    SystemUser,
    Unit,
    absolute_path,
    fill_ssh,
    optional,
)
from etcdpilot.model.spec.consumers import (
    DEFAULTS,
    WORKLOAD_KINDS,
    ClientSecret,
    ConsumerSpec,
    Program,
    ProgramDefaults,
    usual_secret_name,
)
from etcdpilot.model.spec.pod_spec import PodsSpec

PATRONI = Program.PATRONI.value
OF_SECRETS = ("secret", "namespace", "workloads")
OF_HOSTS = (
    "hosts",
    "ssh",
    "unit",
    "file",
    "template",
    "certificates",
    "user",
    "reload",
    "restart",
    "check",
    "pause",
)
WORKLOAD = re.compile(rf"({'|'.join(WORKLOAD_KINDS)})/{OBJECT_NAME.pattern}")
Workload = Annotated[
    str,
    AfterValidator(
        matching(
            WORKLOAD, "a workload", "write deployment/NAME, statefulset/NAME or daemonset/NAME"
        )
    ),
]
CommandLine = Annotated[str, AfterValidator(fields.command_line)]


class ConsumerSection(Section):
    """A program that uses the cluster. `apply` keeps its endpoints and certificates up to date, and
    reloads it on one host after the other."""

    program: Literal[
        "kube-apiserver", "patroni", "flannel", "coredns", "apisix", "milvus", "other"
    ] = Field(
        description="The program. `other`: any other program. It gets a settings file from `template`, or only certificates."
    )
    name: Name | None = optional(
        "Name for messages, and the common name of its certificate. Default: the program."
    )
    hosts: list[Host] | None = Field(
        None,
        min_length=1,
        description="Where it runs. Default: this machine, or Kubernetes if the members run there.",
    )
    ssh: SshSection | None = None
    unit: Unit | None = optional("Its systemd unit. Default: the usual one of the program.")
    file: RemotePath | None = optional(
        "Its settings file on the hosts. Default: the usual one of the program."
    )
    template: LocalPath | None = optional(
        "Go template on this machine from which `file` is written. Only for `other`. Values: Endpoints (a list of "
        "the client URLs), Servers (the same URLs, separated by commas), CA, Certificate, Key, User and Password."
    )
    certificates: OwnDirectory | None = optional(
        "Directory on the hosts for its certificate. Not used if its settings already name a certificate of this cluster."
    )
    user: SystemUser | None = optional(
        "Owner of a new private key. Default: the user of the unit; for APISIX, that of its workers."
    )
    etcd_user: SubjectPart | None = optional(
        "Its user in etcd, if the cluster file has a section `auth`. Default: a user with its name."
    )
    reload: CommandLine | None = optional(
        "Command on the hosts that makes the consumer read new settings and certificates, such as `systemctl reload "
        "billing`. Default: the usual command for this program."
    )
    restart: CommandLine | None = optional(
        "For Patroni: command on the hosts that restarts it and leaves PostgreSQL running. It runs in the pause, when "
        "endpoints or paths change. Default: a restart of its unit, but none if you set `reload` or `pause: false`."
    )
    check: CommandLine | None = optional(
        "Command on the hosts that succeeds when the consumer works. Default: the usual command for this program."
    )
    pause: bool | None = optional(
        "For Patroni: pause its automatic failover while members of etcd restart, or Patroni does. Default: true."
    )
    secret: ObjectName | None = optional(
        "In Kubernetes: the Secret that gets its certificate, its password and the endpoint. Default: CLUSTER-client-NAME."
    )
    namespace: Annotated[str, AfterValidator(namespace_name)] | None = optional(
        "In Kubernetes: the namespace of that Secret. Default: that of the members."
    )
    workloads: list[Workload] | None = optional(
        "In Kubernetes: what is restarted when that Secret changes, such as deployment/apisix."
    )

    def keys_among(self, keys: Sequence[str]) -> list[str]:
        return [key for key in keys if getattr(self, key) is not None]


def fill_consumers(
    consumers: Sequence[ConsumerSection],
    shared: SshSection | None,
    folder: str,
    *,
    with_users: bool,
) -> list[ConsumerSpec]:
    """Return one entry for each host of each program. `with_users`: the file has `auth`."""
    entries = []
    for consumer in consumers:
        name, program = consumer.name or consumer.program, Program(consumer.program)
        usual = DEFAULTS.get(program, ProgramDefaults("", "", f"/etc/etcd-clients/{name}"))
        ssh = fill_ssh(consumer.ssh, shared, folder)
        entries += [
            ConsumerSpec(
                name=name,
                program=program,
                host=host,
                ssh=ssh,
                unit=consumer.unit or usual.unit,
                file=consumer.file or usual.file,
                template=absolute_path(folder, consumer.template),
                certificates=consumer.certificates or usual.certificates,
                user=consumer.user or "",
                reload=consumer.reload or "",
                restart=consumer.restart or "",
                check=consumer.check or "",
                etcd_user=(consumer.etcd_user or name) if with_users else "",
                pauses=consumer.program == PATRONI and consumer.pause is not False,
            )
            for host in consumer.hosts or [""]
        ]
    return entries


def why_no_secret(consumer: ConsumerSection, *, in_pods: bool) -> str:
    """Empty unless this program on a host asks for what only one in Kubernetes has."""
    keys = [f"{key}:" for key in consumer.keys_among(OF_SECRETS)]
    asked = next(iter(keys), "program: milvus" if consumer.program == "milvus" else "")
    if not asked:
        return ""
    if not in_pods:
        return f"has {asked}, which needs members in pods (hosts.kind: kubernetes); remove it"
    return (
        f"has {asked} for Kubernetes, and {consumer.keys_among(OF_HOSTS)[0]}: for hosts; keep one"
    )


def check_consumers(
    consumers: Sequence[ConsumerSection], draft: ClusterDraft, report: Report, *, with_users: bool
) -> None:
    names: set[tuple[str, str]] = set()
    pods = draft.pods
    for place, consumer in enumerate(consumers):
        path = ("consumers", place)
        if consumer.etcd_user and not with_users:
            report.error((*path, "etcd-user"), "needs the section auth")
        if pods and not consumer.keys_among(OF_HOSTS):
            usual = usual_secret_name(draft.name, consumer.name or consumer.program)
            secret = (consumer.namespace or pods.namespace, consumer.secret or usual)
            if secret in names:
                report.error(path, f"has the Secret of another consumer ({secret[1]}); set secret:")
            names.add(secret)
            continue
        if problem := why_no_secret(consumer, in_pods=bool(pods)):
            report.error(path, problem)
        for host in consumer.hosts or [""]:
            one = (consumer.name or consumer.program, host)
            if one in names:
                report.error(
                    path,
                    f"has the same name ({one[0]}) and host as another consumer; set another name for it",
                )
            names.add(one)
        check_on_host(consumer, path, report)


def check_on_host(consumer: ConsumerSection, path: Path, report: Report) -> None:
    if consumer.pause is not None and consumer.program != PATRONI:
        report.error((*path, "pause"), "can only be used with program: patroni")
    if consumer.restart and consumer.program != PATRONI:
        report.error((*path, "restart"), "can only be used with program: patroni; use reload:")
    if consumer.program == "other":
        if consumer.template and not consumer.file:
            report.error((*path, "template"), "also needs file:, the path on the hosts")
        if consumer.file and not consumer.template:
            report.error((*path, "file"), "also needs template:, from which it is written")
        if not (consumer.unit or (consumer.reload and consumer.check)):
            report.error(path, "needs a unit:, or reload: and check:")
    elif consumer.template:
        report.error((*path, "template"), "can only be used with program: other")


def give_secrets(listed: Sequence[ConsumerSection], draft: ClusterDraft, pods: PodsSpec) -> None:
    """In Kubernetes: to each entry without keys for hosts, and to each user that no entry names."""
    entries = [each for each in listed for _ in each.hosts or [""]]
    users = list(entries_for_users(listed, draft))
    draft.consumers += fill_consumers(users, None, "", with_users=True)
    for place, entry in enumerate((*entries, *users)):
        if not entry.keys_among(OF_HOSTS):
            secret = secret_of(entry, draft.name, pods)
            in_pods = replace(draft.consumers[place], unit="", file="", pauses=False)
            draft.consumers[place] = replace(in_pods, secret=secret, certificates=secret.folder)


def entries_for_users(
    listed: Sequence[ConsumerSection], draft: ClusterDraft
) -> Iterator[ConsumerSection]:
    """The name of a user need not be valid as that of an entry."""
    named = {each.etcd_user for each in draft.consumers}
    cluster = draft.name
    taken = {
        each.secret or usual_secret_name(cluster, each.name or each.program) for each in listed
    }
    users = draft.auth.users if draft.auth else ()
    for user in (each.name for each in users):
        is_free = usual_secret_name(cluster, user) not in taken
        secret = usual_secret_name(cluster, user if is_free else f"user {user}")
        if user not in named:
            yield ConsumerSection.model_construct(program="other", name=user, secret=secret)


def secret_of(entry: ConsumerSection, cluster: str, pods: PodsSpec) -> ClientSecret:
    return ClientSecret(
        entry.secret or usual_secret_name(cluster, entry.name or entry.program),
        PodsSpec(entry.namespace or pods.namespace, pods.context, pods.kubeconfig),
        f"{pods.namespace}/{cluster}",
        tuple(entry.workloads or ()),
    )
