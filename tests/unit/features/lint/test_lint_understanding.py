"""`lint` says "Nothing found" only for what it has understood."""

from __future__ import annotations

import json
import subprocess
from textwrap import indent

import pytest

from lab.support.samples.lint_samples import FLAGS, SAMPLES, VARIABLES
from lab.support.samples.saved_forms import TEXTS
from tests.unit.features.lint.lint_runs import corrected, found_in, run


def spelled_right(text):
    return text.replace("intervl", "interval").replace("INTERVL", "INTERVAL")


def saved(folder, name, text):
    (folder / name).write_bytes(text if isinstance(text, bytes) else text.encode())
    return str(folder / name)


@pytest.mark.parametrize("sample", SAMPLES)
def test_the_mistake_is_found_and_its_correction_is_only_suggested(sample, tmp_path):
    name, text = SAMPLES[sample]
    path = saved(tmp_path, name, text)
    said = json.loads(run(path, "-o", "json").output)
    assert [each["rule"] for each in said["findings"]] == ["LINT-001"]
    assert (said["unchecked"], said["corrected"]) == ([], {})
    assert said["suggested"] == {path: spelled_right(text)}
    done = run(saved(tmp_path, name, spelled_right(text)))
    *notes, verdict = done.output.splitlines()
    assert done.exit_code == 0 and all(": note: " in each for each in notes)
    assert verdict == ("Nothing found in what was checked." if notes else "Nothing found.")


@pytest.mark.parametrize("form", TEXTS)
def test_the_mistake_is_found_in_every_saved_form(form, tmp_path):
    for name, text in SAMPLES.values():
        assert "LINT-001" in run(saved(tmp_path, name, TEXTS[form](text))).output, text


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("etcd.env", ""),
        ("etcd.env", "# ETCD_LISTEN_PEER_URLS=a\n"),
        ("override.conf", "[Service]\nLimitNOFILE=65536\n"),
        ("service.yaml", "apiVersion: v1\nkind: Service\nmetadata: {name: etcd}\n"),
        ("web.service", "[Service]\nExecStart=/bin/web --heartbeat-interval 1\n"),
        ("compose.yml", "services:\n  web: {image: web}\n"),
        ("guide.md", "```sh\nls\n```\n"),
        pytest.param("large.yaml", f"a: {'b' * 2**21}\n", id="large"),
    ],
)
def test_a_file_without_etcd_is_named_and_the_exit_code_is_0(name, text, tmp_path):
    done = run(saved(tmp_path, name, text))
    assert done.exit_code == 0
    assert f"{name}: no option or command of etcd" in done.output


@pytest.mark.parametrize(
    ("name", "text", "said"),
    [
        ("map.yaml", "kind: ConfigMap\ndata:\n  ETCD_SNAPSHOT_COUNT: a\n", ":3: not checked"),
        (
            "a.sh",
            "etcdctl get a\nlaunch --election-timeout 1\n",
            "a.sh:2: not checked: --election-t",
        ),
        ("etcd.yml.j2", "name: a\ndata-dir: [{{ a }}\n", "not YAML until it is filled in"),
    ],
)
def test_what_was_not_understood_is_named_and_the_exit_code_is_2(name, text, said, tmp_path):
    good = saved(tmp_path, "good.env", spelled_right(VARIABLES))
    done = run(good, saved(tmp_path, name, text))
    assert done.exit_code == 2
    assert said in done.output
    assert "Nothing found" not in done.output and "good.env" not in done.output


@pytest.mark.parametrize(("election", "is_found"), [("$ELECTION", False), ("1000", True)])
def test_an_unknown_value_is_not_taken_for_the_default(election, is_found, tmp_path):
    text = f"etcd --data-dir=/d --election-timeout={election} --heartbeat-interval=500\n"
    assert ("for an election" in run(saved(tmp_path, "a.sh", text)).output) == is_found


def start(flags):
    return f"[Service]\nExecStart=/bin/etcd {flags}\n"


@pytest.mark.parametrize(
    ("name", "text", "said", "after"),
    [
        ("a.service", start("\u2013name a"), "a long dash", start("--name a")),
        ("a.service", start("\u2014name=a"), "a long dash", start("--name=a")),
        ("a.service", start("--name a\u00a0--pre-vote"), "no-break", start("--name a --pre-vote")),
        ("a.env", "ETCD_NAME=\u201ca\u201d\n", "typographic quotes", 'ETCD_NAME="a"\n'),
        ("a.yml", "data-dir:\u00a0/d\n", "no-break space", "data-dir: /d\n"),
        ("a.env", 'ETCD_METRICS="basic" # few\n', "comment", '# few\nETCD_METRICS="basic"\n'),
        ("a.env", "ETCD_DATA_DIR=/d # fast\n", "first see where its data is", None),
        (
            "a.env",
            'ETCD_NAME="a\nETCD_DATA_DIR="/d"\n',
            "not closed",
            'ETCD_NAME="a"\nETCD_DATA_DIR="/d"\n',
        ),
        ("a.env", "ETCD_NAME=a\nETCD_DATA_DIR: /d\n", "not in the form NAME=value", None),
        ("a.env", "ETCD_QUOTA_BACKEND_BYTES=8\n", "is 8 bytes", None),
        ("a.sh", "etcd --name a\n  --pre-vote\n", "backslash", "etcd --name a \\\n  --pre-vote\n"),
        ("a.yml", "data-dir: /d\npeer-transport-security:\n\tauto-tls: true\n", "with tabs", None),
        ("a.yml", "force-new-cluster: true\n", "drop all other members", None),
        ("a.service", start("--force-new-cluster"), "drop all other members", None),
        ("a.json", '{"CN": "a", "names": [{"C": "USA"}]}', 'C is "USA"', None),
        ("a.json", '{"CN": "a",\n}', "remove the comma", None),
    ],
)
def test_one_finding_for_what_looks_right_but_is_read_otherwise(name, text, said, after, tmp_path):
    done = run(saved(tmp_path, name, text))
    assert said in done.output and "1 finding." in done.output
    assert corrected(text, name) == (after or text)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.sh", "etcd --data-dir /d --force-new-cluster\n"),
        ("a.sh", "etcdctl put a 'it\u2019s \u2013 so'  # \u2013name\n"),
        ("a.env", "ETCD_INITIAL_CLUSTER_TOKEN='a #1'\n"),
        ("a.yml", "data-dir: /d\ndiscovery-fallback: proxy\n"),
        ("a.yml", "data-dir: /d\nlisten-client-urls: http://localhost:2379\n"),
    ],
)
def test_no_finding_for_what_works(name, text):
    assert found_in(text, name) == []


def test_the_advice_for_a_script_with_windows_line_ends_works(tmp_path):
    text = f"#!/bin/sh\netcd \\\n  {spelled_right(FLAGS)}\n"
    path = saved(tmp_path, "my start.sh", TEXTS["crlf"](text))
    (finding,) = json.loads(run(path, "-o", "json").output)["findings"]
    assert "Windows line ends" in finding["what"]
    subprocess.run(finding["remedy"].partition(": ")[2], shell=True, check=True)  # noqa: S602
    assert (tmp_path / "my start.sh").read_bytes() == text.encode()


def test_a_unit_in_utf_16_is_an_error(tmp_path):
    done = run(saved(tmp_path, "etcd.service", TEXTS["powershell"](start("--name a"))))
    assert "error LINT-008 the file is saved as UTF-16" in done.output


def test_nothing_is_added_to_a_template_or_removed_from_it(tmp_path):
    text = start("--name a \\\n{% if a %}\n  --no-such-thing \\\n{% endif %}\n  --data-dir /d")
    assert run("--fix", "--yes", saved(tmp_path, "a.service.j2", text)).exit_code == 1
    assert (tmp_path / "a.service.j2").read_text() == text


def test_an_alias_within_its_own_anchor_is_refused():
    (finding,) = found_in("services: &a\n  one: *a\n", "compose.yml")
    assert "with those of its aliases" in finding.what


def test_a_release_may_be_named_with_a_v(tmp_path):
    path = saved(tmp_path, "a.service", start("--enable-v2"))
    assert [run("--etcd-version", release, path).exit_code for release in ("v3.5", "v3.6")] == [
        0,
        1,
    ]


@pytest.mark.parametrize(
    "block",
    [
        "name: a\ndata-dir: /data\nlisten-peer-url: http://10.0.0.1:2380",
        "ETCD_NAME=a\n\nETCD_LISTEN_PEER_URL=http://10.0.0.1:2380",
        "$ etcd --data-dir /data \\\n  --listen-peer-url http://10.0.0.1:2380",
        "[Service]\nExecStart=/usr/bin/etcd --data-dir /data --listen-peer-url http://10.0.0.1:2380",
    ],
)
def test_an_indented_block_is_checked_like_a_fenced_one(block):
    texts = (f"Use:\n\n{indent(block, '    ')}\n\nDone.\n", f"Use:\n```\n{block}\n```\n")
    indented, fenced = ([(x.place.line, x.what) for x in found_in(text, "a.MD")] for text in texts)
    assert indented == fenced != []


@pytest.mark.parametrize(
    ("listen", "advertise", "is_wrong"),
    [("127.0.0.1", "10.0.0.1", True), ("0.0.0.0", "10.0.0.1", False), ("127.0.0.1", "own", False)],
)
def test_an_advertised_address_needs_more_than_a_listener_on_loopback(listen, advertise, is_wrong):
    text = (
        f"etcd --listen-client-urls http://{listen}:1 --advertise-client-urls http://{advertise}:1"
    )
    assert any("nothing listens" in each.what for each in found_in(text, "a.sh")) == is_wrong


def test_a_suggested_line_stays_in_its_indented_block():
    text = "Use:\n\n    name: a\n    data-dir: /d\n    initial-cluster: a=http://10.0.0.1:2380\n"
    assert (
        corrected(text, "a.md") == f"{text}    initial-advertise-peer-urls: http://10.0.0.1:2380\n"
    )


def test_an_indented_paragraph_of_a_list_is_no_command():
    assert found_in("1.  Start it.\n\n    etcd needs --name and a disk.\n", "a.md") == []


def test_one_name_for_several_hosts_is_named_and_not_corrected():
    one, two = "http://10.0.0.1:2380", "http://10.0.0.2:2380"
    start = f"etcd --data-dir /d --name a --initial-cluster a={one},a={two} --initial-advertise-peer-urls"
    (finding,) = found_in(f"{start} {one}", "a.sh")
    assert "the name a" in finding.what and not finding.edits
    assert found_in(f"{start} {one},{two}", "a.sh") == []


@pytest.mark.parametrize(
    ("wrong", "right"),
    [
        ("--name=", "--name=a"),
        ('--name=""', "--name=a"),
        ('"--name="', '"--name=a"'),
        ('--name ""', "--name a"),
        ('--name=x"y"', "--name=a"),
    ],
)
@pytest.mark.parametrize(
    ("file", "head"), [("etcd.service", "[Service]\nExecStart="), ("start.sh", "#!/bin/sh\n")]
)
def test_a_corrected_value_keeps_the_name_of_its_flag(file, head, wrong, right):
    url = "http://10.0.0.1:2380"
    rest = f"--data-dir=/d --initial-advertise-peer-urls={url} --initial-cluster=a={url}"
    text = corrected(f"{head}/usr/bin/etcd {wrong} {rest}\n", file)
    assert f"/usr/bin/etcd {right} {rest}" in text
