"""The ordinary spellings of values in a cluster file, and values that are surely not meant."""

from __future__ import annotations

from datetime import timedelta

import pytest

from etcdpilot.clusterfile import fields
from etcdpilot.clusterfile.edit import add_member
from etcdpilot.clusterfile.load import load
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.releases import RECOMMENDED, completed
from etcdpilot.model.spec.backup_settings import plain_schedule
from etcdpilot.workflows.change.edited_file import replace_text
from lab.support.samples.saved_forms import TEXTS
from tests.support.cluster_files import load_file

MEMBERS = "members:\n" + "".join(f"  - {{name: m{n}, host: 10.0.0.{n}}}\n" for n in (1, 2, 3))
CLEAN = "name: shop\netcd: {version: 3.5.37}\n" + MEMBERS


@pytest.mark.parametrize("form", TEXTS)
def test_a_cluster_file_is_read_and_edited_in_every_saved_form(form, tmp_path):
    path = tmp_path / "cluster.yaml"
    path.write_bytes(TEXTS[form](CLEAN))
    assert load_file(path).spec == load(CLEAN, folder=str(tmp_path)).spec
    after = add_member(CLEAN, {"name": "m4", "host": "10.0.0.4"})
    replace_text(path, CLEAN, after)
    assert path.read_bytes() == TEXTS[form](after)


@pytest.mark.parametrize(
    ("text", "hours"),
    [
        ("1h30m", 1.5),
        ("1.5h", 1.5),
        ("90 days", 2160),
        ("90D", 2160),
        ("1 year", 8760),
        ("12 months", 8760),
        ("8760h0m0s", 8760),
        ("1w 1d", 192),
        ("30min", 0.5),
    ],
)
def test_durations_in_their_ordinary_spellings(text, hours):
    assert fields.duration(text) == timedelta(hours=hours)


@pytest.mark.parametrize("text", ["12M", "500ms", "90", "0d", "d", "1 fortnight", "-1h", "101y"])
def test_what_may_mean_something_else_is_no_duration(text):
    with pytest.raises(ValueError, match=text):
        fields.duration(text)


@pytest.mark.parametrize(
    ("text", "plain"), [("Daily", "daily"), ("1h30m", "90m"), ("6 hours", "6h"), ("24h", "24h")]
)
def test_a_schedule_gets_the_spelling_that_timers_are_made_from(text, plain):
    assert plain_schedule(text) == plain


@pytest.mark.parametrize(
    ("word", "plain"), [("True", "true"), ("yes", "true"), ("FALSE", "false"), ("Off", "false")]
)
def test_booleans_in_their_ordinary_spellings(word, plain):
    typed, clean = (load(f"{CLEAN}hosts: {{service: {{sandbox: {x}}}}}\n") for x in (word, plain))
    assert typed.spec == clean.spec


def test_a_line_of_releases_means_its_newest_except_in_the_cluster_file():
    newest = str(RECOMMENDED[3, 6])
    assert {completed(text) for text in ("3.6", "v3.6", "3.6.x", f"v{newest}")} == {newest}
    with pytest.raises(SpecError, match=f"all three numbers, such as {newest}"):
        load(CLEAN.replace("3.5.37", "3.6"))


def test_a_last_line_of_dashes_is_no_second_document():
    assert load(f"---\n{CLEAN}---\n").spec == load(CLEAN).spec
    assert len(load(add_member(f"{CLEAN}---\n", {"name": "m4", "host": "h"})).spec.members) == 4


def test_merged_keys_count_unless_the_mapping_has_its_own():
    head = "name: shop\netcd: {version: 3.5.37}\nmembers:\n"
    merged = "  - &a {name: a, host: h1, client-port: 3379}\n  - {name: b, <<: *a, host: h2}\n"
    plain = merged.replace("<<: *a", "client-port: 3379")
    assert load(head + merged).spec == load(head + plain).spec


def test_endpoints_may_be_joined_by_commas():
    head = "name: shop\nhosts: {kind: external}\naccess:\n  endpoints: "
    for written in ('["http://a:1,http://b:2"]', "http://a:1, http://b:2"):
        assert load(head + written).spec.access.endpoints == ("http://a:1", "http://b:2")


def test_a_no_break_space_is_named():
    with pytest.raises(SpecError, match="no-break space"):
        load(CLEAN.replace("name: shop", "name:\u00a0shop"))


def test_a_company_may_have_its_real_name():
    for name in ("AT&T", "O'Neil Ltd"):
        assert name in repr(load(f'{CLEAN}tls: {{subject: {{O: "{name}"}}}}\n').spec.tls)


def test_values_in_the_wrong_unit_are_spelled_out():
    text = CLEAN.replace("37}", "37, options: {quota-backend-bytes: 8}}")
    warnings = {x.path: x.what for x in load(text + "tls: {lifetime: {leaf: 12m}}\n").warnings}
    assert "12 minutes" in warnings["tls.lifetime.leaf"]
    assert "is 8 bytes" in warnings["etcd.options.quota-backend-bytes"]
    assert "8589934592" in warnings["etcd.options.quota-backend-bytes"]


@pytest.mark.parametrize("store", ["/srv/etcd backups", "s3://bucket/etcd backups"])
def test_a_store_with_a_space_is_refused_for_that(store):
    with pytest.raises(ValueError, match="has a space"):
        fields.store(store)
