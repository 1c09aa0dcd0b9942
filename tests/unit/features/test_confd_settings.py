"""The settings of confd: options, variables, confd.toml and template resources, which of them takes
precedence, and messages about mistakes."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.features.confd import program
from etcdpilot.features.confd.confd_settings import (
    CommandLine,
    ConfdSettings,
    UsageError,
    read_flags,
    read_settings,
)
from etcdpilot.features.confd.program import tls_of
from etcdpilot.features.confd.resource_file import parse_duration, read_resource
from etcdpilot.model.errors import SpecError
from lab.support.samples.saved_forms import write_client_files


def settings(
    *words: str, file: str | None = None, environment: dict[str, str] | None = None
) -> ConfdSettings:
    return read_settings(read_flags(words), file, environment or {})


@pytest.mark.parametrize("dash", ["-", "--"])
def test_options_may_have_one_dash_or_two(dash: str) -> None:
    read = settings(
        f"{dash}onetime",
        f"{dash}node",
        "http://a:2379",
        f"{dash}node=b:2379",
        f"{dash}interval=5",
        f"{dash}noop=false",
    )
    assert (read.onetime, read.nodes, read.interval, read.noop) == (
        True,
        ("http://a:2379", "b:2379"),
        5.0,
        False,
    )


def test_every_option_of_confd_is_accepted() -> None:
    switches = "onetime watch noop sync-only keep-stage-file basic-auth client-insecure"
    texts = "confdir prefix scheme srv-domain srv-record client-cert client-key client-ca-keys username password"
    others = "auth-token auth-type table filter separator app-id user-id role-id secret-id path secret-credentials file"
    words = [f"-{name}" for name in switches.split()]
    words += [word for name in f"{texts} {others}".split() for word in (f"-{name}", f"of-{name}")]
    read = settings(*words, "-backend", "etcdv3", "-log-level", "debug", "-node", "a")
    assert read.client_cakeys == "of-client-ca-keys"
    assert (read.sync_only, read.keep_stage_file, read.log_level) == (True, True, "debug")


def test_options_override_the_file_except_with_compat() -> None:
    file = 'prefix = "/file"\ninterval = 7\nnodes = ["http://f:2379"]\nlog-level = "warn"\nsync-only = true\n'
    read = settings("-prefix", "/flag", file=file)
    assert (read.prefix, read.interval, read.nodes, read.log_level, read.sync_only) == (
        "/flag",
        7.0,
        ("http://f:2379",),
        "warn",
        True,
    )
    assert settings("-prefix", "/flag", file='compat = "confd"\n' + file).prefix == "/file"
    assert settings("-prefix", "/flag", "-compat", "confd", file=file).prefix == "/file"


def test_certificates_may_come_from_variables_and_options_override_them() -> None:
    environment = {"CONFD_CLIENT_CERT": "c", "CONFD_CLIENT_KEY": "k", "CONFD_CLIENT_CAKEYS": "a"}
    read = settings("-client-cert", "mine", environment=environment)
    assert (read.client_cert, read.client_key, read.client_cakeys) == ("mine", "k", "a")


@pytest.mark.parametrize("words", [("-nope",), ("-interval", "x"), ("-node",), ("-watch=perhaps",)])
def test_an_invalid_option_is_a_usage_error(words: tuple[str, ...]) -> None:
    with pytest.raises(UsageError):
        read_flags(words)


@pytest.mark.parametrize("given", [("cacert",), ("cert", "key")], ids=["CA only", "pair only"])
def test_all_certificates_of_an_external_cluster_file_are_used(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, given: tuple[str, ...]
) -> None:
    used: list[ConfdSettings] = []

    async def run(settings: ConfdSettings, _log: object) -> int:
        used.append(settings)
        return 0

    monkeypatch.setattr(program, "run", run)
    file = tmp_path / "cluster.yaml"
    access = {"endpoints": ["https://10.0.0.1:2379"], **{name: f"/tls/{name}" for name in given}}
    document = {"name": "prod", "hosts": {"kind": "external"}, "access": access}
    file.write_text(json.dumps(document))
    ended = CliRunner().invoke(main, ["-f", str(file), "confd", "-onetime"])
    assert ended.exit_code == 0, ended.output
    found = (used[0].client_cakeys, used[0].client_cert, used[0].client_key)
    assert found == tuple(
        f"/tls/{name}" if name in given else "" for name in ("cacert", "cert", "key")
    )


def test_renewed_certificates_are_read_again(tmp_path: Path) -> None:
    ca, certificate, key = paths = [str(tmp_path / name) for name in ("ca", "cert", "key")]
    write_client_files(*paths)
    wanted = ConfdSettings(client_cakeys=ca, client_cert=certificate, client_key=key)
    tls = tls_of(wanted)
    renewed = write_client_files(*paths)
    assert tls is not None and tls.read_again().cert == renewed
    Path(ca).unlink()
    with pytest.raises(SpecError, match=f"{ca} cannot be read"):
        tls_of(wanted)


def test_options_end_at_the_first_other_argument() -> None:
    assert read_flags(["-onetime", "rest", "-nope"]) == CommandLine({"onetime": True})
    assert read_flags(["-version"]).wants == "version"
    assert read_flags(["--help"]).wants == "help"


@pytest.mark.parametrize(
    ("words", "file", "said"),
    [
        (("-log-level", "loud"), None, 'not a valid level: "loud"'),
        (("-backend", "consul"), None, "Invalid backend"),
        ((), "nodes = 1\ninterval = true\n", "must be a whole number"),
        ((), "[broken", "is not valid TOML"),
    ],
)
def test_an_invalid_setting_is_refused(words: tuple[str, ...], file: str | None, said: str) -> None:
    with pytest.raises(SpecError, match=said):
        settings(*words, file=file)


def test_every_key_of_a_template_resource_is_read() -> None:
    text = """
    [template]
    src = "deep/a.tmpl"
    dest = "/etc/a.conf"
    keys = ["/one", "two/", "/one"]
    prefix = "app"
    mode = "0640"
    uid = 0
    gid = 33
    owner = "www"
    check_cmd = "check {{.src}}"
    reload_cmd = "reload"
    check_cmd_timeout = "1m30s"
    reload_cmd_timeout = 5
    debounce = "250ms"
    unknown = "left alone"
    """
    read = read_resource(text, "a.toml")
    assert read.paths == ("/app/one", "/app/two")
    assert (read.prefix, read.mode, read.uid, read.gid, read.owner) == ("/app", 0o640, 0, 33, "www")
    assert (read.check_timeout, read.reload_timeout, read.debounce) == (90.0, 5.0, 0.25)
    assert read.src == "deep/a.tmpl"


def test_a_template_resource_may_have_no_keys() -> None:
    assert read_resource('[template]\nsrc = "a"\ndest = "/a"', "a.toml").paths == ()


def test_the_prefix_option_replaces_the_prefix_of_a_resource() -> None:
    read = read_resource(
        '[template]\nsrc = "a"\ndest = "/a"\nprefix = "/own"\nkeys = ["/"]',
        "a.toml",
        prefix="/given",
    )
    assert (read.prefix, read.paths) == ("/given", ("/given",))


def test_all_mistakes_in_a_resource_are_reported_at_once() -> None:
    text = '[template]\nmode = "9"\nuid = "x"\nkeys = "/a"\ndebounce = "soon"\nsrc = 5\n'
    with pytest.raises(SpecError) as caught:
        read_resource(text, "a.toml")
    assert {problem.path for problem in caught.value.problems} == {
        f"template.{key}" for key in ("mode", "uid", "keys", "debounce", "src", "dest")
    }


@pytest.mark.parametrize(
    ("text", "mode", "confds"),
    [("0644", 0o644, 0o644), ("644", 0o644, 0o204), ("0o600", 0o600, 0o600)],
)
def test_a_file_mode_is_octal_except_with_compat(text: str, mode: int, confds: int) -> None:
    resource = f'[template]\nsrc = "a"\ndest = "/a"\nmode = "{text}"'
    assert read_resource(resource, "a.toml").mode == mode
    assert read_resource(resource, "a.toml", compat=True).mode == confds


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("1.5s", 1.5), ("2h", 7200.0), ("0", 0.0), ("5", None), ("", None), ("1s x", None)],
)
def test_durations_are_read_as_in_go(text: str, seconds: Any) -> None:
    assert parse_duration(text) == seconds
