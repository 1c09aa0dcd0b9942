"""What the Secret of a program in Kubernetes has, and the Helm values that use it.

The keys are those of the charts apache/apisix 2.14 and zilliztech/milvus 5.0.
"""

import json
from urllib.parse import urlsplit

from etcdpilot.model.spec.client_secrets import CA, CERTIFICATE, ENDPOINTS, KEY, PASSWORD, USERNAME
from etcdpilot.model.spec.consumers import ConsumerObservation, ConsumerSpec, Program
from etcdpilot.rendering.consumers import ConsumerAccess, milvus_tls

WITH_CHART = (Program.APISIX, Program.MILVUS)
MILVUS_FOLDER = "/etc/milvus/etcd"


def settings_in_secret(access: ConsumerAccess) -> dict[str, str]:
    """Empty for a key that it must not have."""
    return {ENDPOINTS: ",".join(access.urls), USERNAME: access.user, PASSWORD: access.password}


def secret_differs(
    consumer: ConsumerSpec, observed: ConsumerObservation, access: ConsumerAccess
) -> bool:
    """Apart from its certificates. False for a program on a host."""
    secret, settings = consumer.secret, settings_in_secret(access).items()
    return secret is not None and any(observed.text(secret.path(k)) != v for k, v in settings)


def helm_values(program: Program, access: ConsumerAccess, secret: str) -> tuple[str, ...]:
    """They name the Secret, and contain no password and no key."""
    secret = json.dumps(secret)
    return apisix_values(access, secret) if program is Program.APISIX else milvus(access, secret)


def apisix_values(access: ConsumerAccess, secret: str) -> tuple[str, ...]:
    lines = ["externalEtcd:", "  host:", *(f"    - {json.dumps(url)}" for url in access.urls)]
    lines.append(f"  user: {json.dumps(access.user)}")  # the chart's default is root
    if access.user:
        lines += [f"  existingSecret: {secret}", f"  secretPasswordKey: {PASSWORD}"]
    lines.append("# With an external etcd, `enable_admin_ui: false` needs `fullCustomConfig`.")
    lines += ["etcd:", "  enabled: false"]
    if not access.ca:
        return tuple(lines)
    name = access.server_name or urlsplit(access.urls[0]).hostname
    return (
        *lines,
        "  auth:",
        "    tls:",
        "      enabled: true",
        f"      existingSecret: {secret}",
        f"      certFilename: {CERTIFICATE}",
        f"      certKeyFilename: {KEY}",
        f"      sni: {json.dumps(name)}",
        "apisix:",
        "  # The chart gives APISIX a CA only together with its HTTPS port. APISIX then verifies all",
        "  # TLS servers with this CA, not only etcd.",
        "  ssl:",
        "    enabled: true",
        f"    existingCASecret: {secret}",
        f"    certCAFilename: {CA}",
    )


def milvus(access: ConsumerAccess, secret: str) -> tuple[str, ...]:
    addresses = (f"    - {json.dumps(urlsplit(url).netloc)}" for url in access.urls)
    lines = ("etcd:", "  enabled: false", "externalEtcd:", "  enabled: true", "  endpoints:")
    if not access.ca:
        return (*lines, *addresses)
    paths = (f"{MILVUS_FOLDER}/{key}" for key in (CA, CERTIFICATE, KEY))
    return (
        *lines,
        *addresses,
        "# Helm does not merge lists and texts. If your values have these three keys, add to them.",
        "volumes:",
        "  - name: etcd-client",
        f"    secret: {{secretName: {secret}}}",
        "volumeMounts:",
        f"  - {{name: etcd-client, mountPath: {MILVUS_FOLDER}, readOnly: true}}",
        "extraConfigFiles:",
        "  user.yaml: |",
        "    etcd:",
        *(f"    {line}" for line in milvus_tls(*paths)),
    )
