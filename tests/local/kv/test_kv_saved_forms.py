"""Commands read their files in every form in which people save them."""

from __future__ import annotations

import gzip
import json

import pytest

from lab.support.samples.saved_forms import TEXTS
from tests.local.kv.helping import delete_all_keys, kv, run

pytestmark = pytest.mark.local

EXPORT = """\
{"etcdpilot": "keys", "version": 1, "prefix": "/one", "revision": 4, "keys": 1}
{"key": "/one/a", "value": "Müller"}
{"end": true, "keys": 1}
"""


@pytest.mark.parametrize("form", ["notepad", "powershell"])
def test_exports_networks_and_templates_are_read_like_clean_ones(form, etcd_cluster, tmp_path):
    def saved(name, text):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_bytes(TEXTS[form](text))
        return str(tmp_path / name)

    delete_all_keys(etcd_cluster)
    joined = TEXTS[form](EXPORT) + TEXTS[form](EXPORT.replace("/one", "/two"))
    assert b"2 keys written" in kv(etcd_cluster, "import", "-", stdin=joined)
    kv(etcd_cluster, "diff", "/two", saved("keys.jsonl", EXPORT), "--exit-code")

    kv(
        etcd_cluster,
        "flannel",
        saved("net.json", '{"Network": "10.1.0.0/16"}\n'),
        "--etcd-prefix=/n",
    )
    assert b'"{\\"Network' in kv(etcd_cluster, "export", "/n")

    saved("templates/a.tmpl", 'name={{getv "/one/a"}}')
    saved("conf.d/a.toml", f'[template]\nsrc="a.tmpl"\ndest="{tmp_path}/a"\nkeys=["/one"]\n')
    run(etcd_cluster, "confd", "-onetime", "-confdir", str(tmp_path), "-log-level", "warning")
    assert (tmp_path / "a").read_bytes() == "name=Müller".encode()

    request = saved("ca.json", '{"CN": "Müller"}\n')
    assert json.loads(run(etcd_cluster, "pki", "gencert", "-initca", request).stdout)["cert"]


@pytest.mark.parametrize(
    ("content", "said"),
    [
        (gzip.compress(EXPORT.encode()), "gunzip"),
        (EXPORT.encode("latin-1"), "line 2 is not UTF-8"),
        (EXPORT.replace('"version": 1', '"version": "1"').encode(), "without quotes"),
        (EXPORT.replace('"Müller"', "80").encode(), "put it in double quotes"),
    ],
    ids=["gzip", "latin-1", "a version in quotes", "a number as a value"],
)
def test_what_is_no_export_is_refused_with_the_cause(content, said, etcd_cluster):
    assert said in run(etcd_cluster, "kv", "import", "-", stdin=content, code=2).stderr.decode()


def test_a_missing_export_is_not_taken_for_a_prefix(etcd_cluster):
    said = run(etcd_cluster, "kv", "diff", "/app", "./missing.jsonl", code=2).stderr
    assert b"./missing.jsonl is not a file" in said
