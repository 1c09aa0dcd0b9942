"""Which differences of an object in Kubernetes are ours, and how they are put back."""

import pytest

from etcdpilot.drivers.owned_fields import differences, merge_patch, restored

PORT = {"name": "client", "port": 2379}
TOLERATION = {"key": "dedicated", "value": "etcd"}
PROBE = {"httpGet": {"path": "/readyz"}}


def containers(*each):
    return {"containers": [{"name": "etcd", **fields} for fields in each]}


@pytest.mark.parametrize(
    ("wanted", "live"),
    [
        ({"ports": [PORT]}, {"type": "NodePort", "ports": [{"name": "x"}, PORT | {"nodePort": 1}]}),
        ({"tolerations": [TOLERATION]}, {"tolerations": [{"key": "x"}, TOLERATION | {"a": "b"}]}),
        ({"resources": {"cpu": "0.01"}}, {"resources": {"cpu": "10m"}}),
        ({"resources": {"memory": "1024Mi"}}, {"resources": {"memory": "1Gi"}}),
        ({"resources": {}, "volumes": []}, {}),
        (containers({}), containers({"name": "sidecar"}, {"livenessProbe": PROBE})),
    ],
)
def test_defaults_additions_and_other_spellings_are_no_difference(wanted, live):
    assert differences(wanted, live) == []


@pytest.mark.parametrize(
    ("wanted", "live", "phrase"),
    [
        ({"selector": {"a": "b"}}, {"selector": {"a": "b", "c": "d"}}, "selector is a=b,c=d"),
        ({"ports": [PORT]}, {"ports": [PORT | {"port": 1}]}, "ports.client.port is 1, not 2379"),
        ({"ports": [PORT]}, {}, "ports is missing"),
        ({"tolerations": [TOLERATION]}, {"tolerations": [{"key": "x"}]}, "tolerations is ["),
        ({"resources": {"cpu": "1"}}, {"resources": {"cpu": "2"}}, 'resources.cpu is "2", not "1"'),
        ({"resources": {"cpu": "1"}}, {"resources": {}}, "resources.cpu is missing"),
        ({"args": ["--a"]}, {"args": ["--a", "--b" * 50]}, "args differs"),
    ],
)
def test_an_edit_of_our_field_is_named(wanted, live, phrase):
    (difference,) = differences(wanted, live)
    assert difference.phrase.startswith(phrase)


def test_restoring_drops_keys_that_exclude_ours_and_keeps_additions():
    wanted = containers({"readinessProbe": PROBE}) | {"updateStrategy": {"type": "OnDelete"}}
    live = containers({"readinessProbe": {"exec": {}}, "tty": True}, {"name": "sidecar"})
    live |= {"updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {}}, "minReadySeconds": 1}
    assert merge_patch(live, restored(wanted, live)) == {
        **containers({"readinessProbe": PROBE, "tty": True}, {"name": "sidecar"}),
        "updateStrategy": {"type": "OnDelete", "rollingUpdate": None},
    }
