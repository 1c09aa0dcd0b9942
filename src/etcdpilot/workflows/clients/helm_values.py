"""`env --for NAME --helm`: the values with which the chart of a program uses the cluster."""

from copy import replace

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.client_secrets import CA, CERTIFICATE, KEY, PASSWORD, usual_secret_name
from etcdpilot.model.spec.consumers import Program
from etcdpilot.model.spec.users import Login
from etcdpilot.rendering.client_secrets import WITH_CHART, helm_values
from etcdpilot.rendering.consumers import ConsumerAccess
from etcdpilot.workflows.clients.client_settings import urls_for_clients, with_server_name
from etcdpilot.workflows.context.cluster import Cluster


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
