"""The members of `hosts.kind: kubernetes`: their defaults, and what the file cannot decide."""

import re
from collections.abc import Iterator
from copy import replace

from etcdpilot.clusterfile import schema
from etcdpilot.clusterfile.consumers_section import give_secrets
from etcdpilot.clusterfile.draft import ClusterDraft
from etcdpilot.clusterfile.file_problems import Path, Report
from etcdpilot.clusterfile.pod_section import DNS_LABEL, PodsSection, pods_spec
from etcdpilot.model.etcd.etcd_options import translated
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.spec.issuers import SECRET_COPIES, given_issuer, secret_files
from etcdpilot.model.spec.pod_spec import (
    CLIENT_PORT,
    LONGEST_NAME,
    METRICS_PORT,
    PEER_PORT,
    VOLUME_PATH,
    PodsSpec,
    amount,
    object_name,
)

OWN_KEYS = {"name", "zone", "options", "extra_names"}  # of a member
SKIP_NAMES = "peer-skip-client-san-verification"
SMALLEST_VOLUME = 256 * 2**20  # each file of the WAL takes 64 MB, and etcd prepares the next


def use_pods(file: schema.ClusterFile, draft: ClusterDraft, folder: str) -> None:
    """Give the members the names and the paths that they have in their pods."""
    section = file.hosts.kubernetes if file.hosts else None
    pods = pods_spec(section or PodsSection(namespace="default"), folder)
    draft.pods = pods
    give_secrets(file.consumers or (), draft, pods)
    if file.tls and (named := file.tls.secrets):
        draft.pods = replace(pods, client_secrets=tuple(named.clients or ()))
        copies = f"{folder}/.etcdpilot/{SECRET_COPIES}/{file.name}"
        names = (named.server, named.peer or named.server, named.operator)
        files = secret_files(copies, *names, file.members[0].name)
        draft.tls = replace(draft.tls, issuer=given_issuer(files))
    draft.members = [in_pod(member, draft, pods) for member in draft.members]


def in_pod(member: MemberSpec, draft: ClusterDraft, pods: PodsSpec) -> MemberSpec:
    scheme = "https" if draft.encrypted else "http"
    host = pods.member_host(draft.name, member.name)
    names = member.extra_names
    if not draft.tls.issuer.provided_files:  # others decide on the names in theirs
        names += tuple(pods.implied_names(draft.name, host))
    return replace(
        member,
        host=host,
        paths=replace(member.paths, data=f"{VOLUME_PATH}/data"),
        service=replace(member.service, unit=object_name(draft.name, member.name), user=""),
        listen_client_urls=(f"{scheme}://0.0.0.0:{CLIENT_PORT}",),
        advertise_client_urls=(f"{scheme}://{host}:{CLIENT_PORT}",),
        listen_peer_urls=(f"{scheme}://0.0.0.0:{PEER_PORT}",),
        advertise_peer_urls=(f"{scheme}://{host}:{PEER_PORT}",),
        extra_names=names,
    )


def pod_options(draft: ClusterDraft, given: dict[str, str]) -> dict[str, str]:
    """Our defaults. etcd would compare the address of a peer with the names in its certificate,
    but DNS learns the address of a new pod late. The CA of the peers decides who is one."""
    ours = {"listen-metrics-urls": f"http://0.0.0.0:{METRICS_PORT}"}
    if not any(name.startswith("auto-compaction") for name in given):
        ours["auto-compaction-retention"] = "1h"
    is_decided = any(name.endswith(SKIP_NAMES) for name in given)
    if draft.encrypted and draft.version and not is_decided:
        ours |= translated({SKIP_NAMES: "true"}, draft.version)
    return ours


def stores_with_secrets(backup: schema.BackupSection | None) -> dict[tuple[str, ...], str]:
    """Their URLs, by the key that names the Secret."""
    stores = {("backup",): backup, ("backup", "copy"): backup.second if backup else None}
    return {(*path, "secret"): x.store or "" for path, x in stores.items() if x and x.secret}


def check_pods(file: schema.ClusterFile, draft: ClusterDraft, report: Report) -> None:
    stores = stores_with_secrets(file.backup)
    section = file.hosts.kubernetes if file.hosts else None
    if draft.pods is None:
        if section is not None:
            report.error(("hosts", "kubernetes"), "needs `kind: kubernetes`; add it")
        for path in (*stores, *([("tls", "secrets")] if file.tls and file.tls.secrets else ())):
            report.error(path, "needs `hosts.kind: kubernetes`; name files instead")
        return
    for path, url in stores.items():
        if not url.startswith("s3://"):
            report.error(path, "can only be used with a store such as s3://bucket")
    if section is None:
        report.error(("hosts", "kubernetes"), "is missing; write kubernetes: {namespace: NAME}")
    for path in keys_of_hosts(file):
        report.error(path, "has no meaning for pods, because `hosts.kind` is kubernetes; remove it")
    for path, problem in (*name_problems(file), *amount_problems(draft.pods)):
        report.error(path, problem)
    warn_of_amounts(draft.pods, report)
    if draft.version and draft.version.line < (3, 4):
        report.error(("etcd", "version"), "is too old for pods; write 3.4 or newer")
    if "listen-metrics-urls" in ((file.etcd and file.etcd.options) or {}):
        path = ("etcd", "options", "listen-metrics-urls")
        report.error(path, f"is always port {METRICS_PORT}, for the readiness probe; remove it")


def keys_of_hosts(file: schema.ClusterFile) -> Iterator[Path]:
    """Those that the file has, although they describe machines."""
    sections = (
        ((), file, ("bootstrap", "state")),
        (("hosts",), file.hosts, ("ssh", "paths", "service")),
        (("etcd",), file.etcd, ("source",)),
        (("tls",), file.tls, ("directory", "files", "loopback", "client_file", "client_name")),
        (("backup",), file.backup, ("on_members",)),
        *(
            (("members", place), member, sorted(member.model_fields_set - OWN_KEYS))
            for place, member in enumerate(file.members)
        ),
    )
    for path, section, keys in sections:
        yield from ((*path, schema.hyphened(key)) for key in keys if getattr(section, key, None))


def name_problems(file: schema.ClusterFile) -> Iterator[tuple[Path, str]]:
    rule = "is a part of names in Kubernetes; use only lowercase letters, digits and hyphens"
    if not DNS_LABEL.fullmatch(file.name) or not re.match("[a-z]", file.name):
        yield ("name",), f"{rule}, and begin with a letter"
    for place, member in enumerate(file.members):
        name = object_name(file.name, member.name)
        if not DNS_LABEL.fullmatch(member.name):
            yield ("members", place, "name"), rule
        elif len(name) > LONGEST_NAME:
            yield ("name",), f"is too long: {name} may have at most {LONGEST_NAME} characters"
            return


def amount_problems(pods: PodsSpec) -> Iterator[tuple[Path, str]]:
    path, limits = ("hosts", "kubernetes"), dict(pods.limits)
    if amount(pods.storage_size) < SMALLEST_VOLUME:
        yield (*path, "storage", "size"), "is too small for the WAL of etcd; write 1Gi or more"
    for name, request in pods.requests:
        if name in limits and amount(request) > amount(limits[name]):
            yield (*path, "resources", "requests", name), f"is above its limit, {limits[name]}"


def warn_of_amounts(pods: PodsSpec, report: Report) -> None:
    """Say what a quantity means, if that is surely not meant. Zero stands for no limit."""
    for side in ("requests", "limits"):
        for name, quantity in getattr(pods, side):
            path = ("hosts", "kubernetes", "resources", side, name)
            number, size = quantity.rstrip("mkKMGTPEi"), amount(quantity)
            if name == "cpu" and size >= 100 and not quantity.endswith("m"):
                report.warn(path, f"{quantity} means {size:,.0f} cores; write {number}m")
            elif name != "cpu" and 0 < size < 10**6:
                unit = "Gi" if quantity == number and size <= 64 else "Mi"
                report.warn(path, f"{quantity} means {size:g} bytes; write {number}{unit}")
