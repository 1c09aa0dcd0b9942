"""Writes the cluster files of `etcdpilot init` and `etcdpilot up`, without a YAML library, to be
quick."""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence

from msgspec import Struct

from etcdpilot.clusterfile import fields
from etcdpilot.libs.yaml_words import flow, plain_or_quoted
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.backup_settings import INITIAL_KEEP
from etcdpilot.model.spec.cluster_spec import USUAL_NAME
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.model.spec.pod_spec import OFFICIAL_IMAGE

SCHEMA_LINE = """\
# For help in your editor: etcdpilot schema > etcdpilot.schema.json
# yaml-language-server: $schema=./etcdpilot.schema.json"""
BACKUP_SECTION = f"""\
backup:
  # `etcdpilot upkeep install` takes backups. Add a `store` on another machine.
  # Older scheduled backups are deleted. Those from `backup save` stay.
  keep: {flow(INITIAL_KEEP)}"""


class LocalMember(Struct, frozen=True):
    """A member of this machine, its two ports, and the loopback address that it listens on."""

    name: str
    client_port: int
    peer_port: int
    address: str = "127.0.0.1"


def init_file(
    hosts: Sequence[str],
    *,
    name: str = USUAL_NAME,
    version: str,
    etcd_dir: str = "",
    user: str = "",
    identity: str = "",
    accept_new: bool = False,
) -> str:
    """A complete cluster file with comments for these hosts. Raises SpecError with all wrong
    arguments."""
    wrong: list[str] = []
    members = _read_all(hosts, wrong)
    _check(wrong, "--name", fields.name, name, needed=True)
    _check(wrong, "--etcd-version", fields.version, version, needed=True)
    _check(wrong, "--ssh-user", fields.ssh_user, user)
    _check(wrong, "--identity", fields.local_path, identity)
    _check(wrong, "--etcd-dir", fields.local_path, etcd_dir)
    if not hosts:
        wrong.append("pass at least one host: etcdpilot init 10.0.1.10 10.0.1.11 10.0.1.12")
    _refuse(wrong)
    return _INIT.format(
        schema=SCHEMA_LINE,
        backup=BACKUP_SECTION,
        name=plain_or_quoted(name),
        version=plain_or_quoted(fields.version(version)),
        source=_source(etcd_dir),
        ssh=_ssh(user, identity, accept_new),
        members="\n".join(_member(member) for member in members),
    )


def pods_file(namespace: str, *, name: str, version: str, context: str, image: str) -> str:
    """The same for members in Kubernetes."""
    from etcdpilot.clusterfile import pod_section
    from etcdpilot.clusterfile.load import load

    wrong: list[str] = []
    _check(wrong, "--name", fields.name, name, needed=True)
    _check(wrong, "--etcd-version", fields.version, version, needed=True)
    _check(wrong, "--namespace", pod_section.namespace_name, namespace, needed=True)
    _check(wrong, "--context", pod_section.context_name, context)
    _check(wrong, "--etcd-image", pod_section.etcd_image, image)
    _refuse(wrong)
    text = _PODS.format(
        schema=SCHEMA_LINE,
        backup=BACKUP_SECTION,
        name=plain_or_quoted(name),
        version=plain_or_quoted(fields.version(version)),
        namespace=plain_or_quoted(namespace),
        context=f"context: {plain_or_quoted(context)}" if context else "# context: NAME",
        image=plain_or_quoted(image or OFFICIAL_IMAGE),
    )
    load(text)  # names in Kubernetes have stricter rules
    return text


def local_file(
    name: str,
    members: Sequence[LocalMember],
    *,
    version: str = "",
    etcd_dir: str = "",
    tls: bool = True,
    timers: str = "loopback",
    options: Mapping[str, str] | None = None,
) -> str:
    """The cluster file of `etcdpilot up`. Without `version` and `etcd_dir`, members run the etcd
    that is found."""
    wrong: list[str] = []
    _check(wrong, "NAME", fields.name, name, needed=True)
    _check(wrong, "--etcd-version", fields.version, version)
    _check(wrong, "--etcd-dir", fields.local_path, etcd_dir)
    for member in members:
        _check(wrong, "member", fields.name, member.name, needed=True)
        _check(wrong, "--address", fields.host, member.address, needed=True)
        _check(wrong, "--port", fields.port, str(member.client_port))
        _check(wrong, "--port", fields.port, str(member.peer_port))
    if not members:
        wrong.append("--members must be at least 1")
    _refuse(wrong)
    etcd = {"version": version, "timers": timers} if version else {"timers": timers}
    lines = [
        "# Written by `etcdpilot up`; `etcdpilot down` stops what it describes.",
        f"name: {plain_or_quoted(name)}",
    ]
    lines += ["etcd:", *(f"  {key}: {plain_or_quoted(value)}" for key, value in etcd.items())]
    lines += [f"  source: {{directory: {plain_or_quoted(etcd_dir)}}}"] if etcd_dir else []
    if options:
        lines.append("  options:")
        for key, value in options.items():
            lines.append(f"    {plain_or_quoted(key)}: {plain_or_quoted(value)}")
    lines += ["hosts: {kind: local}"] + ([] if tls else ["tls: {mode: off}"])
    return "\n".join([*lines, "members:", *(_local_member(member) for member in members)]) + "\n"


_INIT = """\
{schema}
name: {name}
etcd:
  version: {version}
{source}
  # Options of etcd itself. `etcdpilot plan` shows what a change would restart.
  options:
    quota-backend-bytes: 8GiB
    auto-compaction-mode: periodic
    auto-compaction-retention: 1h
hosts:                                   # defaults for every member
{ssh}
  paths: {{config: /etc/etcd, data: /var/lib/etcd, bin: /usr/local/bin}}
  service: {{unit: etcd, user: etcd, style: env-file}}  # or style: flags, mixed
tls:
  mode: mutual                           # clients and members need certificates
  profile: per-member                    # each member has its own keys
  key: ecdsa-p256
  lifetime: {{ca: 10y}}                    # certificates last as long
# Each member saves a daily snapshot, unless `backup.on-members` is false.
{backup}
# `host` is the address for SSH. If members and clients use another one,
# add `address` or `interface`.
members:
{members}
"""


_PODS = """\
{schema}
name: {name}
etcd:
  version: {version}
  # Options of etcd itself. `etcdpilot plan` shows what a change would restart.
  options:
    quota-backend-bytes: 2GiB
    auto-compaction-mode: periodic
    auto-compaction-retention: 1h
hosts:
  kind: kubernetes
  kubernetes:
    namespace: {namespace}
    # Without a context, each command uses the current one of kubectl.
    {context}
    image: {image}
    # pull-secrets: [registry-login]
    resources:
      requests: {{cpu: 100m, memory: 256Mi}}
    storage:
      size: 8Gi                          # it can grow, but not shrink
      # class: fast-ssd
    one-per-node: true                   # needs a node for each member
    # node-selector: {{disk: ssd}}
    # tolerations: [{{key: dedicated, value: etcd, effect: NoSchedule}}]
tls:
  mode: mutual                           # clients and members need certificates
  key: ecdsa-p256
  lifetime: {{ca: 10y}}                    # certificates last as long
{backup}
# A number, or a list such as [{{name: etcd-0, zone: zone-a}}, …].
members: 3
"""


def read_hosts(hosts: Sequence[str]) -> list[HostArgument]:
    """SpecError names every argument that is wrong."""
    wrong: list[str] = []
    found = _read_all(hosts, wrong)
    _refuse(wrong)
    return found


def _read_all(hosts: Sequence[str], wrong: list[str]) -> list[HostArgument]:
    members = []
    times: Counter[str] = Counter()
    for place, text in enumerate(hosts):
        try:
            member = _read(text, place)
        except ValueError as error:
            wrong.append(f"{fields.shown(text)}: {error}")
            continue
        members.append(member)
        times.update((f"the name {member.name}", f"the host {member.host} {member.port or ''}"))
    wrong += [f"{what.strip()} appears twice" for what in times if times[what] > 1]
    return members


def _read(text: str, place: int) -> HostArgument:
    name, equals, rest = text.rpartition("=")
    user, at, target = rest.rpartition("@")
    host, port = fields.split_port(target)
    lacks_port = ":" in target and not port and ":" not in host
    if (equals and not name) or (at and not user) or lacks_port:
        raise ValueError("write it as HOST, USER@HOST:PORT or NAME=HOST")
    return HostArgument(
        fields.name(name) if name else f"etcd-{place}",
        fields.ssh_user(user) if user else "",
        fields.host(host),
        fields.port(port) if port else 0,
    )


def _check(
    wrong: list[str], flag: str, check: Callable[[str], object], text: str, *, needed: bool = False
) -> None:
    try:
        if text or needed:
            check(text)
    except ValueError as error:
        wrong.append(f"{flag}: {error}")


def _refuse(wrong: list[str]) -> None:
    if wrong:
        raise SpecError(
            "These arguments cannot be used for a cluster.", why="\n".join(dict.fromkeys(wrong))
        )


def _source(etcd_dir: str) -> str:
    if etcd_dir:
        directory = f"    directory: {plain_or_quoted(etcd_dir)}"
        return f"  # The directory contains etcd, etcdctl and etcdutl.\n  source:\n{directory}"
    return (
        "  # etcdpilot downloads it. To use a mirror, set $ETCDPILOT_ARCHIVE, or write:\n"
        "  # source:\n"
        "  #   archive: https://MIRROR/etcd-v{version}-linux-{arch}.tar.gz\n"
        "  #   sha256: published"
    )


def _ssh(user: str, identity: str, accept_new: bool) -> str:
    keys = {"user": user, "identity": identity, "host-keys": "accept-new" if accept_new else ""}
    note = "  # ~/.ssh/config and known_hosts are used."
    if accept_new:
        note = "  # ~/.ssh/config is used. With accept-new, the keys of new hosts are recorded."
    return f"{note}\n  ssh: {flow(_given(keys))}" if _given(keys) else note


def _member(member: HostArgument) -> str:
    ssh = _given({"user": member.user, "port": member.port})
    return "  - " + flow(_given({"name": member.name, "host": member.host, "ssh": ssh}))


def _given(settings: Mapping[str, object]) -> dict[str, object]:
    return {key: value for key, value in settings.items() if value}


def _local_member(member: LocalMember) -> str:
    address = {} if member.address == "127.0.0.1" else {"address": member.address}
    ports = {"client-port": member.client_port, "peer-port": member.peer_port}
    return "  - " + flow({"name": member.name, **address, **ports})
