"""A secret in place of a path is never printed, and no public key is dropped."""

from __future__ import annotations

import base64
import json
import sys

import click
import pytest
import trustme

from etcdpilot.backups.providers import ObjectStoreOptions, provider_of
from etcdpilot.cli.main import main, run_command
from etcdpilot.clusterfile.load import load
from etcdpilot.clusterfile.schema import ClusterFile
from etcdpilot.clusterfile.validation_messages import keys_of, section_in
from etcdpilot.console.conventions import PATH_VARIABLES, require_no_secrets
from etcdpilot.files.misplaced_secrets import is_secret
from etcdpilot.libs.envelope.age_keys import new_identity
from etcdpilot.libs.envelope.signatures import new_signing_key
from etcdpilot.model.errors import SpecError

AGE = new_identity().split()[-1]
PART = AGE[16:30]
PEM = trustme.CA().private_key_pem.bytes().decode()
CLUSTER = "name: a\netcd: {version: 3.6.18}\nmembers: [{name: a, host: 127.0.0.1}]\n"
KEYS = (new_signing_key()[1], new_signing_key()[1])
NO_PATHS = {
    "--user",
    "--endpoints",
    "--pods",
    "--context",
    "--host",
    "--timeout",
    "--at",
    "--lease",
}


@pytest.fixture
def refusal(monkeypatch, capsys, tmp_path):
    def run(*words):
        monkeypatch.setattr(sys, "argv", ["etcdpilot", *words])
        assert run_command() != 0
        said = " ".join("".join(capsys.readouterr()).split())
        assert PART not in said
        return said

    monkeypatch.chdir(tmp_path)
    return run


def test_secrets_are_recognised_also_in_base64_and_paths_are_not():
    for text in (AGE, PEM, "users:\n- user: {token: abc}", '{"private_key": "abcdef"}'):
        assert is_secret(text)
        assert is_secret(base64.encodebytes(text.encode()).decode())
    assert is_secret("".join(PEM.splitlines()[1:-1]))
    assert not is_secret("/home/users/secrets/private/age-secret-key.txt")


def path_parameters(command, words):
    for each in command.params:
        is_text = each.type is click.STRING and not NO_PATHS & set(each.opts)
        if is_text or isinstance(each.type, click.Path):
            if isinstance(each, click.Option):
                yield from ([*words, name, AGE] for name in each.opts)
                yield [*words, f"{each.opts[-1]}={PEM}"]
            elif words != ["ctl"] and each.metavar not in ("KEY", "KEY [VALUE]", "[PREFIX]"):
                yield [*words, AGE]
    context = click.Context(command)
    for name in command.list_commands(context) if isinstance(command, click.Group) else ():
        yield from path_parameters(command.get_command(context, name), [*words, name])


def test_every_parameter_refuses_a_secret():
    calls = list(path_parameters(main, []))
    assert len(calls) > 1000
    for words in calls:
        with pytest.raises(SpecError, match="must name a file") as refused:
            main.make_context("etcdpilot", words)
        assert PART not in str(refused.value.whole)
    require_no_secrets(["kv", "put", "/key", AGE])


@pytest.mark.parametrize(
    ("name", "command"),
    [
        *((name, "plan -o json") for name in PATH_VARIABLES),
        ("KUBECONFIG", "status --pods a/b --verbose"),
        ("ETCDCTL_KEY", "kv get a --endpoints 127.0.0.1:1"),
        ("CONFD_CLIENT_KEY", "confd -onetime -node 127.0.0.1:1"),
    ],
)
def test_a_variable_refuses_a_secret(name, command, refusal, monkeypatch):
    monkeypatch.setenv(name, AGE)
    assert "must name a file" in refusal(*command.split())


@pytest.mark.parametrize("store", ["s3://a", "gs://a", "az://a"])
def test_the_variables_of_a_store_refuse_a_secret(store):
    provider = provider_of(store)
    names = [
        x
        for x in (*provider.settings, *provider.secrets)
        if x.endswith(("FILE", "BUNDLE", "CREDENTIALS"))
    ]
    assert names
    for name in names:
        with pytest.raises(SpecError, match=name):
            provider.access(ObjectStoreOptions(), {name: AGE})


def with_secret_in_each_key(model):
    for key, field in keys_of(model).items():
        kind = repr((field.annotation, field.metadata))
        is_path = any(
            f"{word} at " in kind
            for word in ("path", "file", "file_name", "directory", "archive", "store")
        )
        section = section_in(field.annotation)
        for value in with_secret_in_each_key(section) if section else [AGE] if is_path else []:
            yield {key: [value] if "list[" in kind else value}


def test_every_path_of_the_cluster_file_refuses_a_secret():
    documents = list(with_secret_in_each_key(ClusterFile))
    assert len(documents) > 50
    for document in documents:
        with pytest.raises(SpecError) as refused:
            load(json.dumps(document))
        said = " ".join(each.what for each in refused.value.problems)
        assert PART not in said
        assert "must name a file" in said or "name that file" in said, document


@pytest.mark.parametrize("password", [PART, f"{PART}$!"], ids=["like a path", "no path"])
def test_a_password_in_place_of_its_file_is_not_printed(password, refusal, tmp_path):
    access = f"{{endpoints: ['http://127.0.0.1:1'], user: a, password-file: '{password}'}}"
    (tmp_path / "cluster.yaml").write_text(f"name: a\nhosts: {{kind: external}}\naccess: {access}")
    assert "password" in refusal("kv", "get", "a")


@pytest.mark.parametrize("form", ["|\n    {} a\n    {} b", "{}, {}", "{},{}", "\n  - {} a\n    {}"])
def test_all_keys_of_a_text_are_used(form):
    text = form.format(*KEYS)
    keys = load(f"{CLUSTER}backup:\n  encrypt-to: {text}\n  signed-by: {text}\n").spec.backup.keys
    assert keys.encrypt_to == keys.signed_by == KEYS


@pytest.mark.parametrize(
    "line", ["recovery-key: {} {}", "encrypt-to: '{} # {}'", "encrypt-to: {} x{}"]
)
def test_a_key_that_would_be_dropped_is_refused(line):
    with pytest.raises(SpecError) as refused:
        load(f"{CLUSTER}backup:\n  {line.format(*KEYS)}\n")
    assert "several keys" in refused.value.problems[0].what


def test_an_empty_list_of_recipients_is_a_warning():
    warnings = load(f"{CLUSTER}backup:\n  encrypt-to:\n").warnings
    assert any("not encrypted" in each.what for each in warnings)
