"""What a client needs to use the cluster: its certificate, its user and its password."""

from copy import replace

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.consumers import (
    CA,
    CERTIFICATE,
    DEFAULTS,
    KEY,
    PASSWORD,
    Program,
    usual_secret_name,
)
from etcdpilot.model.spec.users import ROOT, Login
from etcdpilot.rendering.certificate_files import server_certificate
from etcdpilot.rendering.consumer_connections import (
    WITH_CHART,
    ConsumerAccess,
    common_server_name,
    has_only_names,
    helm_values,
)
from etcdpilot.rendering.consumer_files import default_paths
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.issued_certificates import issued_clients
from etcdpilot.state.records import PASSWORDS
from etcdpilot.state.user_passwords import password_of
from etcdpilot.workflows.context.cluster import Cluster


def urls_for_clients(wanted: ClusterSpec) -> tuple[str, ...]:
    """The Service stays the same when members in pods change."""
    pods = wanted.pods
    return (pods.client_url(wanted.name, wanted.encrypted),) if pods else wanted.client_urls


def with_login(chosen: Cluster, program: Program, access: ConsumerAccess) -> ConsumerAccess:
    """With user and password, if the program needs them. They exist after the next `apply`."""
    auth = chosen.wanted.auth
    names = [each.etcd_user for each in chosen.wanted.consumers if each.program is program]
    user = auth.user(names[0] if names else program.value) if auth else None
    if user is None or not program.uses_http:
        return access
    password = password_of(StateFolder(chosen.state.absolute()), user)
    return access if password is None else replace(access, user=user.name, password=password)


def with_server_name(chosen: Cluster, program: Program, access: ConsumerAccess) -> ConsumerAccess:
    """For APISIX. The cluster file tells the names only of certificates that etcdpilot issues."""
    wanted = chosen.wanted
    if (
        program is not Program.APISIX
        or not wanted.issues_certificates
        or has_only_names(access.urls)
    ):
        return access
    names = [server_certificate(wanted, member).dns_names for member in wanted.members]
    return replace(access, server_name=common_server_name(names))


def find_certificate(
    chosen: Cluster, program: Program
) -> tuple[tuple[str, ...], tuple[Advice, ...]]:
    """The paths of CA, certificate and key of a program, and what must be done to have them."""
    name = program.value
    for consumer in chosen.wanted.consumers:
        if consumer.program is program and consumer.secret is not None:
            folder = DEFAULTS[program].certificates
            paths = tuple(f"{folder}/{x.rpartition('/')[2]}" for x in default_paths(consumer))
            return paths, (f"Mount the Secret {consumer.secret} at {folder}.",)
        if consumer.program is program:
            return default_paths(consumer), (
                Command("apply") + f" writes these files on the hosts of {name}.",
            )
    for client in reversed(issued_clients(StateFolder(chosen.state.absolute()))):
        if client.name == name:
            place = f"{client.directory}/{name}"
            return (f"{client.directory}/ca.crt", f"{place}.crt", f"{place}.key"), ()
    directory = DEFAULTS[program].certificates
    without_user = "--without-user" if program.uses_http else ""
    needed = (
        f"Create these files, and copy them to {directory} on the hosts of {name}:",
        Remedy(Command("pki client {}", name).plus(without_user).option("--out", name)),
    )
    return (f"{directory}/ca.crt", f"{directory}/{name}.crt", f"{directory}/{name}.key"), needed


def showing_root_password(chosen: Cluster) -> Command | None:
    """Without TLS, clients log in with the password that this prints, if the cluster has users."""
    state, record = StateFolder(chosen.state), PASSWORDS[ROOT]
    is_needed = not chosen.wanted.encrypted and state.read(record) is not None
    return state.places.showing(record.name) if is_needed else None


# `env --for NAME --helm`: the values with which the chart of a program uses the cluster.


def program_with_chart(name: str | None) -> Program:
    if name is None or Program(name) not in WITH_CHART:
        raise SpecError(
            "etcdpilot knows the Helm charts of APISIX and Milvus.",
            remedy=Remedy(
                "Name one:", Command("env --for apisix --helm"), Command("env --for milvus --helm")
            ),
        )
    return Program(name)


def values_for(chosen: Cluster, program: Program) -> tuple[tuple[str, ...], Remedy]:
    """The lines of YAML, and what must be done so that their Secret exists."""
    wanted, name = chosen.wanted, program.value
    listed = [each for each in wanted.consumers if each.program is program and each.secret]
    secret = listed[0].secret if listed else None
    secret_name = secret.name if secret else usual_secret_name(wanted.name, name)
    user = wanted.auth.user(listed[0].etcd_user if listed else name) if wanted.auth else None
    paths = (CA, CERTIFICATE, KEY) if wanted.encrypted else ()
    access = ConsumerAccess(urls_for_clients(wanted), *paths)
    if wanted.auth and program.uses_http and (user is None or user.login is Login.PASSWORD):
        access = replace(access, user=user.name if user else name)
    lines = helm_values(program, with_server_name(chosen, program, access), secret_name)
    keys = (*filter(None, access.paths), *([PASSWORD] if access.user else []))
    if not keys:
        return lines, Remedy()
    if wanted.pods is None:
        return lines, secret_by_hand(program, secret_name, keys)
    if secret is None:
        entry = f"consumers: [{{program: {name}, namespace: NAMESPACE}}]"
        return lines, Remedy(
            f"The Secret does not exist yet. Add `{entry}` to the cluster file, and run:",
            Command("apply"),
        )
    notes = [f"Install the chart in the namespace {secret.pods.namespace}, which has the Secret."]
    if wanted.encrypted and not wanted.issues_certificates:
        notes.append(f"Add {CA}, {CERTIFICATE} and {KEY} to it: etcdpilot issues no certificates.")
    notes += (f"The next entry of {name} has the Secret {each.secret}." for each in listed[1:])
    return lines, Remedy(*notes)


def secret_by_hand(program: Program, secret: str, keys: tuple[str, ...]) -> Remedy:
    """For members on hosts, etcdpilot writes nothing into Kubernetes."""
    name = program.value
    files = {CA: f"{name}/ca.crt", CERTIFICATE: f"{name}/{name}.crt", KEY: f"{name}/{name}.key"}
    creating = Command.shell("kubectl create secret generic {}", secret)
    creating = creating.option("--from-file", *(f"{x}={files[x]}" for x in keys if x in files))
    without_user = "--without-user" if program.uses_http else ""
    issuing = Command("pki client {}", name).plus(without_user).option("--out", name)
    return Remedy(
        "Create the Secret in the namespace of the chart, and again after each renewal:",
        issuing if CA in keys else "",
        creating,
        f"Add the password of its user to it, as `{PASSWORD}`." if PASSWORD in keys else "",
    )
