"""What the API server makes of specs. Nothing is stored, and no pod starts."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import yaml

from etcdpilot.clusterfile.load import load
from etcdpilot.clusterfile.resource import file_text
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.resources import ResourceName
from lab.hosts.installations.operated import Operated, merged
from lab.support.extent import some

KEY = "age1amayyp20hypz7ttdnhzjfvk9k8ghex6zagc0hnx3cvjcfdahdvcsqltgg2"
FULL = yaml.safe_load(f"""
token: a
member-list: [{{name: a, zone: b, options: {{log-outputs: [stderr]}}, extra-names: [c.example.com]}}]
etcd:
  version: v3.5.37
  watch-after-change: 1s
  options: {{quota-backend-bytes: 8589934592, experimental-initial-corrupt-check: true}}
hosts:
  kind: kubernetes
  kubernetes:
    image: a/etcd
    tools-image: a/b
    pull-policy: Never
    pull-secrets: [a]
    resources: {{requests: {{cpu: 0.5, memory: 1Gi, ephemeral-storage: 1Gi}}, limits: {{cpu: 2}}}}
    storage: {{class: a, size: 8589934592}}
    node-selector: {{example.com/a: b}}
    tolerations: [{{key: a, operator: Equal, value: b, effect: NoExecute, tolerationSeconds: 5}}]
    one-per-node: true
    priority-class: a
    labels: {{a: b}}
    annotations: {{a: b}}
    run-as: auto
    cluster-domain: example.com
tls:
  mode: mutual
  profile: per-member
  certificates: own
  authorities: single
  clients-may-be-peers: true
  authority-name: ca
  key: rsa-2048
  authority-key: rsa-2048
  lifetime: {{ca: 10 years, leaf: 90d}}
  subject: {{CN: a, O: b, OU: c, C: DE, ST: d, L: e}}
  extra-names: [d.example.com]
backup:
  store: s3://bucket/a
  endpoint: https://example.com
  region: a
  secret: a
  schedule: hourly
  keep: {{last: 1, hourly: 1, daily: 1, weekly: 1, monthly: 1}}
  stream: {{keep: 1d}}
  recovery-key: {KEY}
  encrypt-to: [{KEY}]
  local-key: true
  signed-by: []
  copy: {{store: "s3://other/a", endpoint: "https://example.com", region: a, secret: a}}
start: {{from: latest, secret: a}}
upkeep: {{automatic: [replace], windows: [Mon-Fri 01:00-05:00], changes-per-day: 1, repair-after: 5m}}
auth:
  enabled: true
  roles: [{{name: a, permissions: [{{access: read, key: a, range-end: z}}, {{access: read, prefix: a}}]}}]
  users: [{{name: a, roles: [a], login: password}}]
consumers: [{{program: other, name: a, etcd-user: a, secret: a, workloads: [deployment/a]}}]
""")
PLAIN = {"members": 3, "etcd": {"version": "3.6.18"}}
SECRETS = {"server": "a", "peer": "b", "operator": "c", "clients": ["d"]}
VALUES = (None, True, False, 0, 12, 1.5, "12", "Yes", "", KEY, [], {})
WRONG = {
    "spec: ": {"bakup": {}},
    "spec.backup.keep: ": {"backup": {"keep": {"dayly": 7}}},
    "spec.backup: ": {"backup": {"schedul": "daily"}},
    "spec.backup.copy: ": {"backup": {"copy": {"stor": "s3://a"}}},
    "spec.upkeep: ": {"upkeep": {"notify": {"command": "true"}}},
    "spec.consumers[0]: ": {"consumers": [{"program": "other", "namespace": "a"}]},
    "spec.etcd.version": {"etcd": {"version": 3.6}},
    "spec.backup.keep.daily": {"backup": {"keep": {"daily": "seven"}}},
    "spec.backup.secret": {"backup": {"secret": {"name": "a"}}},
    "spec.hosts.kubernetes.image": {"hosts": {"kubernetes": {"image": ["a"]}}},
    "spec.upkeep.windows": {"upkeep": {"windows": "Mon"}},
    "spec.upkeep.automatic[0]": {"upkeep": {"automatic": ["defrag"]}},
    "spec.auth.enabled": {"auth": {"enabled": 1}},
    "spec.backup.local-key": {"backup": {"local-key": "maybe"}},
    "spec.tls.mode": {"tls": {"mode": True}},
}


def variants(value: Any) -> Iterator[Any]:
    """Replace each of its parts by each of VALUES."""
    if isinstance(value, dict | list):
        for place in value if isinstance(value, dict) else range(len(value)):
            for other in (*VALUES, *variants(value[place])):
                changed = value.copy()
                changed[place] = other
                yield changed


def is_valid(spec: Any) -> bool:
    resource = {"metadata": {"uid": "a", "generation": 1}, "spec": spec}
    with suppress(SpecError):
        return bool(load(file_text(resource, ResourceName("a", "demo"), "")))
    return False


def send(demo: Operated, verb: str, specs: list[Any]) -> tuple[list[Any], str]:
    """Return the specs as they would be stored, and the errors."""
    resources = (json.dumps(demo.example() | {"spec": spec}) for spec in specs)
    (demo.namespace.laptop.folder / "specs.json").write_text("\n".join(resources))
    options = "--dry-run=server -f specs.json -o json"
    done = demo.namespace.shell(f"kubectl -n {demo.namespace.name} {verb} {options}", check=False)
    answers = json.loads("[" + done.stdout.replace("\n}\n{", "},{") + "]")
    return [x["spec"] for each in answers for x in each.get("items", [each])], done.stderr


def test_valid_specs_keep_all_their_fields_and_wrong_ones_are_refused(namespace):
    demo = Operated(namespace)
    demo.define()
    usual = [FULL, PLAIN | {"tls": {"secrets": SECRETS}}, PLAIN | {"tls": {"mode": False}}]
    assert all(map(is_valid, usual))
    # As ever, the server drops a null in `members`.
    others = [x for spec in usual for x in variants(spec) if x.get("members", 3) is not None]
    valid = [*usual, *filter(is_valid, some(others, 0))]
    for verb in ("create", "apply --server-side"):
        stored, errors = send(demo, verb, valid)
        assert errors == ""
        assert stored == valid
    for verb in ("apply", "create --validate=false"):  # the second is as lax as Helm 3
        stored, errors = send(demo, verb, [merged(PLAIN, each) for each in WRONG.values()])
        assert (stored, [path for path in WRONG if path not in errors]) == ([], [])
    assert "Release, such as" in namespace.kubectl("explain", "etcdcluster.spec.etcd.version")
    assert "8Gi" in namespace.kubectl("explain", "etcdcluster.spec.hosts.kubernetes.storage")
