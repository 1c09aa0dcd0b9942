"""Each key of the cluster file that names a file of this machine is in the list of such files."""

import re
from typing import get_args

from pydantic import BaseModel

from etcdpilot.clusterfile import fields
from etcdpilot.clusterfile.load import load
from etcdpilot.clusterfile.schema import ClusterFile
from etcdpilot.model.spec.local_files import local_files

STORE = "store: 's3://b/{0}', credentials-file: {0}.ini, ca-file: {0}.pem"
KEY = "age1amayyp20hypz7ttdnhzjfvk9k8ghex6zagc0hnx3cvjcfdahdvcsqltgg2"
ON_HOSTS = "name: prod\netcd: {version: 3.6.18}\nmembers: [{name: a, host: 192.0.2.1}]\n"
FILES = (
    ON_HOSTS.replace("3.6.18", "3.6.18, source: {directory: etcd}")
    + f"""
hosts: {{ssh: {{identity: id, sudo-password-file: sudo}}}}
tls: {{signer: {{cert: ca, key: ca.key, peers: {{cert: peers, key: peers.key}}}}}}
backup: {{{STORE.format("first")}, copy: {{{STORE.format("second")}}}}}
state: {{{STORE.format("state")}, encrypt-to: {KEY}}}
auth: {{users: [{{name: app, password-file: app.pw}}]}}
upkeep: {{heartbeat-file: beat, notify: {{apprise: apprise}}}}
consumers:
  - {{program: other, name: app, hosts: [192.0.2.9], unit: app, file: /etc/app, template: app.in,
     ssh: {{identity: app-id, sudo-password-file: app-sudo}}}}
""",
    """name: prod
etcd: {version: 3.6.18}
members:
  - {name: a, host: 192.0.2.1, ssh: {identity: id, sudo-password-file: sudo}}
  - {name: b, host: 192.0.2.2}
tls:
  given: {server-cert: "{name}.crt", server-key: "{name}.key", peer-cert: p.crt, peer-key: p.key,
          client-ca: ca, peer-ca: p-ca, operator-cert: o.crt, operator-key: o.key}
""",
    """name: prod
hosts: {kind: external}
access: {endpoints: ["https://192.0.2.1:2379"], cacert: ca, cert: crt, key: key, user: u, password-file: pw}
""",
    """name: prod
etcd: {version: 3.6.18}
hosts: {kind: kubernetes, kubernetes: {namespace: etcd, kubeconfig: config}}
members: 3
""",
)
# Only the first start or the first command after `adopt` reads these.
READ_ONCE = re.compile(r"bootstrap\.|adopted\.")


def keys_of_files(annotation, key=""):
    if getattr(annotation, "func", None) in (fields.local_file, fields.given_path):
        yield key
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        for name, field in annotation.model_fields.items():
            inner = f"{key}.{field.alias or name}".lstrip(".")
            for part in (field.annotation, *field.metadata):
                yield from keys_of_files(part, inner)
    for part in get_args(annotation):
        yield from keys_of_files(part, key)


def test_every_key_that_names_a_local_file_is_listed():
    files = [file for text in FILES for file in local_files(load(text, "c.yaml", "/srv").spec)]
    listed = {re.sub(r"\[.*\]", "", file.key) for file in files}
    named = {key for key in keys_of_files(ClusterFile) if not READ_ONCE.match(key)}
    assert len(named) > 25 and named - listed == set()
    assert all(file.path.startswith("/srv/") for file in files)
