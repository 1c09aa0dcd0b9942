"""What a real kube-apiserver stores is decoded, and what it cannot decode is repaired."""

from __future__ import annotations

import asyncio
import json
import ssl
import subprocess
import urllib.error
import urllib.request
from contextlib import contextmanager

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa

from etcdpilot.libs.kubernetes import read_stored
from etcdpilot.pki.private_keys import key_pem
from lab.generators.doctor.real_faults import client_of, settled
from lab.support.extent import LONG
from lab.support.local.raw_etcd import RawCluster, free_ports, usual_binaries
from lab.support.waits import until
from tests.hosts.kubernetes import NO_API_SERVER, PROGRAM
from tests.local.advice import in_shell

pytestmark = [
    pytest.mark.local,
    pytest.mark.skipif(not PROGRAM.exists(), reason=NO_API_SERVER),
    pytest.mark.skipif(not LONG, reason="only in the long form: ETCDPILOT_LONG=1"),
]
ENCRYPTION = {
    "apiVersion": "apiserver.config.k8s.io/v1",
    "kind": "EncryptionConfiguration",
    "resources": [
        {
            "resources": ["secrets"],
            "providers": [{"aescbc": {"keys": [{"name": "k", "secret": "A" * 43 + "="}]}}],
        }
    ],
}
PODS = "/api/v1/namespaces/default/pods"
SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
WIDGETS = {
    "metadata": {"name": "widgets.example.org"},
    "spec": {
        "group": "example.org",
        "scope": "Cluster",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
    },
}


@contextmanager
def api_server(folder, etcd_url):
    """Yields a function that sends a request, and returns the HTTP status."""
    (port,) = free_ports(1)
    (folder / "accounts.key").write_bytes(key_pem(rsa.generate_private_key(65537, 2048)))
    (folder / "tokens").write_text("token,admin,1,system:masters\n")
    (folder / "encryption.json").write_text(json.dumps(ENCRYPTION))
    flags = (
        f"--etcd-servers={etcd_url} --bind-address=127.0.0.1 --secure-port={port} --cert-dir=tls "
        "--advertise-address=127.0.0.1 --endpoint-reconciler-type=none --token-auth-file=tokens "
        "--service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key "
        "--service-account-issuer=https://127.0.0.1 --service-cluster-ip-range=10.96.0.0/16 "
        "--authorization-mode=RBAC --disable-admission-plugins=ServiceAccount --watch-cache=false "
        "--encryption-provider-config=encryption.json --feature-gates=CBORServingAndStorage=true"
    )

    def send(path, body=None):
        context = ssl.create_default_context(cafile=folder / "tls" / "apiserver.crt")
        context.check_hostname = False
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        headers = {"Authorization": "Bearer token", "Content-Type": "application/json"}
        data = body and json.dumps(body).encode()
        request = urllib.request.Request(f"https://127.0.0.1:{port}{path}", data, headers)
        try:
            return urllib.request.build_opener(*handlers).open(request, timeout=30).status
        except urllib.error.HTTPError as error:
            return error.code

    def is_ready():
        try:
            return send("/readyz") == 200
        except OSError:
            return False

    with (folder / "api.log").open("w") as log:
        process = subprocess.Popen([PROGRAM, *flags.split()], cwd=folder, stderr=log)
    try:
        until(is_ready, 180)
        yield send
    finally:
        process.kill()
        process.wait()


def create_objects(send):
    container = {"name": "a", "image": "a", "resources": {"requests": {"cpu": "100m"}}}
    assert send(PODS, {"metadata": {"name": "web"}, "spec": {"containers": [container]}}) == 201
    assert send("/api/v1/namespaces/default/secrets", {"metadata": {"name": "a"}}) == 201
    assert send("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", WIDGETS) == 201
    widget = {"apiVersion": "example.org/v1", "kind": "Widget", "metadata": {"name": "a"}}
    until(lambda: send("/apis/example.org/v1/widgets", widget) == 201)


async def test_all_objects_are_decoded_and_a_damaged_one_is_repaired(folder, tmp_path):
    cluster = RawCluster(usual_binaries()[-1], tmp_path / "etcd", members=1, tls=False)
    async with cluster, client_of(cluster) as client:
        await settled(client)
        doctor = ("doctor", "--deep", "--endpoints", cluster.endpoints[0], "-o", "json")

        def findings():
            found = folder.run(*doctor, code=None).document["findings"]
            return [each for each in found if each["rule"].startswith(("DATA", "CONS"))]

        with api_server(folder.path, cluster.endpoints[0]) as send:
            await asyncio.to_thread(create_objects, send)
            objects = [read_stored(kv.value) async for kv in client.kv.scan("/registry/")]
            assert {"protobuf", "cbor", "encrypted"} <= {each.stored_as for each in objects}
            assert {"FlowSchema", "ServiceCIDR", "Widget"} <= {each.kind for each in objects}
            readable = [each for each in objects if each.stored_as != "encrypted"]
            assert all(each.whole and '"#' not in json.dumps(each.body) for each in readable)
            assert findings() == []

            key = "/registry/pods/default/web"
            await client.kv.put(key, (await client.kv.get(key)).value.replace(b"100m", b"1?0m"))
            assert send(PODS) == 500
            (found,) = findings()
            for command in found["commands"]:
                in_shell(folder, command["line"])
            assert send(PODS) == 200
