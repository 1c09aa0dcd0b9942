"""A cluster file can be rebuilt from its recorded settings, whatever was edited since."""

import itertools

import pytest

from etcdpilot.clusterfile.written_settings import settings_of, with_settings
from etcdpilot.clusterfile.yamltree import read_tree

FILES = (
    "{name: a, members: 3}",
    "{name: a, members: [{name: b}, {name: a}], etcd: {options: {}}}",
    "{name: a, members: [{name: a.b, host: '::1', listen-peer-urls: ['http://[::1]:2380']}]}",
    "{name: a, members: [{name: a, extra-names: [x, x.example]}, {name: a.b}]}",
    "{name: a, auth: {users: [{name: web, roles: [web]}], roles: [{name: web, read: [/a.b/]}]}}",
    "{name: a, consumers: [{kind: patroni, host: db}], upkeep: {spare: [10.0.0.4]}}",
    "{name: a, hosts: {kubernetes: {node-selector: {example.com/disk: ssd}}}, tls: {mode: off}}",
)


@pytest.mark.parametrize(("applied", "edited"), list(itertools.permutations(FILES, 2)))
def test_the_applied_file_comes_back(applied, edited):
    assert read_tree(with_settings(edited, settings_of(applied))).value == read_tree(applied).value


def test_a_secret_is_taken_from_the_present_file():
    rebuilt = with_settings("{name: b, token: new}", settings_of("{name: a, token: old}"))
    assert read_tree(rebuilt).value == {"name": "a", "token": "new"}
