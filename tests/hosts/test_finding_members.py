"""`doctor` finds real members, whoever starts them, and its advice works as printed."""

from contextlib import contextmanager
from copy import replace

import pytest

from lab.hosts import Lab
from lab.hosts.engine_image import engine_folder
from lab.hosts.installations.field_layouts import (
    DOCKER_WRAPPER,
    FIELD_LAYOUTS,
    WRAPPER,
    start_script,
)
from lab.hosts.installations.foreign_layouts import BY_HAND
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.host_option import lines_of, problems, run_there, selecting
from tests.hosts.tutorial_cluster import Tutorial

pytestmark = [only_long, pytest.mark.timeout(900)]

KILL = "pid=$(pidof etcd); kill $pid; tail --pid=$pid -f /dev/null"
COMPUTED = replace(WRAPPER, files=start_script("BASE=$(echo /srv/etcd)\nexec {program}"))
LAYOUTS = FIELD_LAYOUTS | {"computed": COMPUTED, "by-hand": replace(BY_HAND, stop=KILL)}
IN_VARIABLE = "s/ETCD_ADVERTISE_CLIENT_URLS/ETCD_ADVERTISE_CLIENT_URL/"
IN_FLAG = "s/--listen-peer-urls/--listen-peer-url/"
MISTAKES = {
    "debian-package": IN_VARIABLE,
    "rpm-with-flags": IN_VARIABLE,
    "wrapper-without-exec": IN_FLAG,
    "computed": IN_FLAG,
    "docker-wrapper": IN_VARIABLE,
    "supervisord": IN_FLAG,
    "nohup": IN_FLAG,
    "by-hand": "",
}


@contextmanager
def one_member(layout, folder):
    with Lab.up(1, node_image=str(engine_folder()) if layout.in_docker else "") as lab:
        yield Tutorial(lab, folder, layout, members=1), lab.hosts[0]


def errors(site):
    done = site.run("doctor", *selecting(site.hosts), "-o", "json", code=None)
    found = problems(done.stdout)
    assert ("(container " in done.stderr) == site.layout.in_docker
    print(done.stderr, *((x["rule"], x["what"], lines_of(x)) for x in found), sep="\n")
    return [each for each in found if each["severity"] != "warning"]


def follow(finding, site, host):
    for edit in (each for each in finding.get("edits", ()) if each["kind"] == "file"):
        text = host.read(edit["path"])
        for change in edit["changes"]:
            text = text.replace("\n".join(change["old"]), "\n".join(change["new"]))
        (host.root / edit["path"][1:]).write_text(text)
    for line in lines_of(finding):
        if not line.startswith("etcdpilot"):
            host.run(line)
    until(lambda: site.etcdctl("get /kept/0 | grep x"), 60)


@pytest.mark.parametrize("name", MISTAKES)
def test_a_member_is_found_while_it_runs_when_it_is_stopped_and_when_it_fails(name, tmp_path):
    layout = LAYOUTS[name]
    with one_member(layout, tmp_path) as (site, host):
        assert not errors(site)
        assert "x" in run_there(host, "kv", "get", "/kept/0").stdout

        host.run(layout.stop)
        found = errors(site)
        assert not any(each["rule"].startswith("DATA") for each in found)
        follow(found[0], site, host)

        if MISTAKES[name]:
            host.run(layout.stop if layout.starts else KILL)
            host.run(f"sed -i {MISTAKES[name]} {next(iter(layout.files))}")
            host.run(f"supervisorctl update; {layout.start}; sleep 4", check=False)
            first = errors(site)[0]
            assert first["rule"] == "LINT-001"
            follow(first, site, host)


def test_data_in_another_program_and_a_silent_engine_are_named(tmp_path):
    with one_member(DOCKER_WRAPPER, tmp_path) as (site, host):
        image = host.output_of("docker inspect -f {{.Config.Image}} etcd1")
        host.run(f"systemctl disable --now etcd; rm {DOCKER_WRAPPER.unit}; docker rm -f etcd1")
        host.run("mkdir /srv/app; mv /var/lib/etcd /srv/app/meta")
        host.run(f"docker create --name app -e ETCD_DATA_DIR=/a/meta -v /srv/app:/a {image} app")
        said = site.run("doctor", *selecting([host]), code=2).stderr
        print(said)
        assert "docker stop app" in said and "repair --data-dir /srv/app/meta" in said
        assert "repair --data-dir /srv/app/meta" in run_there(host, "doctor").stderr

        host.run("systemctl stop docker.socket docker")
        said = site.run("doctor", *selecting([host]), code=2).stderr
        assert "Docker does not answer" in said and "No etcd" not in said
