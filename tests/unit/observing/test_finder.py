"""Members are found by their process, and behind shells, scripts and supervisord."""

import json
import subprocess
from unittest.mock import Mock

import pytest

from etcdpilot.diagnosing.wording.option_edits import change_options
from etcdpilot.lint.installed_files import MemberFiles
from etcdpilot.model.state.installed import FileRole, StartFile
from etcdpilot.observing.installed.adoptable_members import foreign_start, members_in_force
from etcdpilot.observing.installed.edited_members import after_edits
from etcdpilot.observing.installed.finder import explain_empty_search, find_members, nothing_found
from etcdpilot.observing.installed.launches import Launch, parse_last_start
from etcdpilot.observing.installed.own_machine import is_of_stranger
from etcdpilot.observing.installed.unmanaged import is_main_process
from etcdpilot.observing.installed.wrappers import unwrap
from tests.unit.observing.fake_machine import FakeMachine

ETCD = ["/bin/etcd", "--name=a", "--data-dir=/d"]
LOGGED = json.dumps({"msg": "Running: ", "args": ETCD})


@pytest.fixture
def machine(tmp_path):
    return FakeMachine(tmp_path)


def only(machine):
    (member,) = find_members(machine)
    return member


def scripted(machine, script, unit="etcd"):
    machine.unit(unit, "/opt/start.sh")
    machine.write("/opt/start.sh", f"#!/bin/bash\n{script}\n")


def supervised(machine, lines):
    machine.write("/etc/supervisord.conf", "[supervisorctl]\n[include]\nfiles = sv/*.ini\n")
    machine.write("/etc/sv/a.ini", f"[program:other]\ncommand=/bin/app\n[program:kv]\n{lines}\n")


@pytest.mark.parametrize(
    "script",
    [
        'A="x y"; B=$A/z\n./etcd --a "$A" $B \'$A\' "" \\\n  --b=${C:-${A}}\\ q # c',
        'export ETCD_NAME=a; ETCD_X=b; F="--a=1\n--b=2"; ETCD_Y="$ETCD_X" ./etcd $F $NONE',
        "set -ea; if [ -f ./vars ]; then . ./vars; fi; set +a; ETCD_Z=1; exec ./etcd",
        '[ -r ./vars ] && source ./vars; export ETCD_NAME; nice -n 1 env ETCD_X=1 ./etcd "$@"',
        'main() {\n local D=/d; : ${N:=n}; D+=/e; ./etcd --a $D --b "\\"$N"\n}\nmain',
        "export ETCD_X=1; unset ETCD_X; cat >/dev/null <<E\n./etcd --no\nE\nsh -c './etcd -a $0' $1",
    ],
)
def test_a_script_is_read_as_bash_runs_it(machine, script):
    machine.write("/vars", "ETCD_NAME='b' # c\nETCD_DATA_DIR=/$ETCD_NAME\n")
    words = ("bash", "-c", script, "zero", "--one", "t w o")
    launch = unwrap(machine, Launch(words, {}))
    machine.write("/etcd", '#!/bin/sh\nfor x; do echo "$x"; done; env | grep ^ETCD_ | sort')
    machine.place("/etcd").chmod(0o755)
    real = subprocess.check_output(
        words, cwd=machine.root, env={"PATH": "/usr/bin:/bin"}, text=True
    )
    variables = sorted(f"{name}={value}" for name, value in launch.environment.items())
    assert [*launch.words[1:], *variables] == real.splitlines()


@pytest.mark.parametrize(
    "script",
    [
        "etcd --name a --data-dir $(cat /place)",
        "D=/x; if mountpoint /d; then D=/d; fi; etcd --name a --data-dir $D",
        "D=/x; mountpoint /d && D=/d; etcd --name a --data-dir $D",
        "if true; then etcd --data-dir /d; else etcd --data-dir /x; fi",
        "flags=(--data-dir /d); etcd --name a ${flags[@]}",
        "export $(cat /vars); etcd --name a",
        'cd "$(dirname "$0")/.."; etcd --name a --data-dir d',
        "python3 start.py",
        "/opt/start.sh; . /opt/start.sh",
    ],
)
def test_what_a_script_computes_is_unknown_until_the_process_shows_it(machine, script):
    scripted(machine, script)
    assert only(machine).is_data_guessed
    machine.start(ETCD, unit="etcd.service", data="/d")
    member = only(FakeMachine(machine.root))
    assert (member.data, member.is_data_guessed, member.log.unit) == ("/d", False, "etcd.service")


def test_a_stopped_member_has_the_options_of_its_last_start(machine):
    scripted(machine, "etcd --name $(hostname) --data-dir `cat /place`")
    assert foreign_start(only(machine))
    machine.outputs["journalctl"] = f"{LOGGED.replace('/d', '/old')}\n{LOGGED}\n"
    member = only(machine)
    assert (member.name, member.data, member.is_data_guessed) == ("a", "/d", False)


def test_an_earlier_start_leaves_no_option_behind():
    lines = (
        "I | pkg/flags: recognized and used environment variable ETCD_WAL_DIR=/w",
        *("I | etcdmain: etcd Version: 3.4.23", "I | embed: data dir = /d") * 2,
    )
    assert parse_last_start("\n".join(lines)).options == {"data-dir": "/d"}


@pytest.mark.parametrize(
    ("install", "text"),
    [
        (scripted, 'D=/d\nexec /bin/etcd --name a \\\n  --data-dir "$D" >>/log 2>&1'),
        (scripted, "BIN=/bin/etcd\nexport ETCD_NAME=a ETCD_DATA_DIR=/d\n$BIN"),
        (scripted, "set -a\n. /vars\netcd"),
        (scripted, ". /vars\netcd --name $ETCD_NAME --data-dir ${ETCD_DATA_DIR}"),
        (supervised, "command=/bin/etcd --name a\n  --data-dir /d ; the disk"),
        (supervised, 'command=etcd\nenvironment=ETCD_NAME=a,ETCD_DATA_DIR="/d"'),
        (None, r'/bin/bash -c "GOMAXPROCS=$(nproc) /bin/etcd --name=\"a\" --data-dir=\"/d\""'),
        (None, '/bin/bash -c "GOMAXPROCS=$(nproc) /bin/etcd"\nEnvironmentFile=/vars'),
    ],
)
def test_an_option_is_changed_where_it_takes_effect(machine, install, text):
    machine.write("/vars", "ETCD_NAME=a\nETCD_DATA_DIR=/d\n")
    install(machine, text) if install else machine.unit("etcd", text)
    member = only(machine)
    assert member.options == {"name": "a", "data-dir": "/d"} and not member.is_data_guessed
    edits = change_options(member, {"data-dir": "/e", "name": None, "cors": "a,b"}).facts.edits
    assert after_edits(member, edits).options == {"data-dir": "/e", "cors": "a,b"}


def test_a_correction_shows_no_secret_that_stands_in_the_same_line(machine):
    supervised(machine, 'command=etcd\nenvironment=AWS_SECRET_ACCESS_KEY="hush",ETCD_NAME="a"')
    shown = str(change_options(only(machine), {"name": "b"}))
    assert 'ETCD_NAME="b"' in shown and "hush" not in shown


def test_a_start_script_is_for_the_owner_of_its_log(machine):
    machine.write("/opt/go.sh", "cd /srv\nnohup /bin/etcd --data-dir d &\n")
    machine.outputs["findmnt"] = "/opt/go.sh\0"
    assert not find_members(machine)
    machine.outputs["stat -c"] = "0 0"
    assert (
        only(machine).data == "/srv/d" and change_options(only(machine), {"name": "b"}).facts.edits
    )
    machine.outputs["of_root"] = "another user can change it"
    assert not find_members(machine)
    machine.outputs["stat -c"] = "999 1001"
    assert not find_members(machine)
    machine.outputs["stat -c"] = "999 0"
    assert "runuser -u etcd" in str(only(machine).manager.start)


def test_a_value_in_the_env_file_of_a_container_gets_no_quotes():
    file = StartFile("/etcd.env", FileRole.ENVIRONMENT, "ETCD_NAME=${X}\n", service="etcd")
    (changed,) = MemberFiles([file]).with_options({"name": "a", "data-dir": "/d"}).files
    assert changed.text == "ETCD_NAME=a\nETCD_DATA_DIR=/d\n"


@pytest.mark.parametrize(("name", "is_up", "wins"), [("a", 1, 1), ("a", 0, 0), ("b", 1, 0)])
def test_a_disabled_unit_gives_way_to_the_container_of_its_member(
    machine, monkeypatch, name, is_up, wins
):
    machine.unit("etcd", " ".join(ETCD))
    container = Mock(engine=Mock(is_up=is_up), machine=machine, process=None, data="/d")
    container.name = name
    finder = "etcdpilot.observing.installed.container_members.find_containers"
    monkeypatch.setattr(finder, lambda *_: (container,))
    assert (only(machine) is container) == wins


@pytest.mark.parametrize(("said", "data"), [(b"newer", "/new"), (b"", "/new"), (b"other", "/d")])
def test_of_a_disabled_unit_and_supervisord_the_newer_data_counts(machine, said, data):
    machine.unit("etcd", " ".join([*ETCD, "--snapshot-count=9"]))
    supervised(machine, "command=/bin/etcd --name=a --data-dir=/new")
    machine.ask = lambda doing, *_: said if doing == "comparing databases" else b""
    assert only(machine).data == data


def test_an_instance_takes_the_place_of_its_template(machine):
    machine.unit("etcd@", "/bin/etcd --data-dir /%i")
    machine.start(ETCD, unit="etcd@d.service")
    assert (only(machine).where, only(machine).data) == ("etcd@d.service", "/d")


@pytest.mark.parametrize("unit", ["ssh", "cron", "rc-local", "supervisor"])
def test_a_unit_that_runs_more_than_etcd_is_never_stopped_for_it(machine, unit):
    scripted(machine, "nohup etcd --data-dir /d >/log 2>&1 &\nexec /bin/app", unit)
    secrets = {"ETCD_ROOT_PASSWORD": "hush", "ETCD_DISCOVERY_PASSWORD": "hush", "TOKEN": "hush"}
    machine.start([*ETCD, "--force-new-cluster"], unit=f"{unit}.service", variables=secrets)
    member = only(machine)
    assert (member.log.unit, member.log.file) == ("", "/srv/etcd.log")
    start = str(member.manager.start)
    assert not member.manager.can_start and "hush" not in start and "force" not in start


def test_the_program_of_another_user_is_started_only_as_that_user(machine):
    machine.start(ETCD, user="clerk", data="/d")
    member = only(machine)
    assert is_of_stranger(member) and not member.program
    assert member.manager.start.words[:3] == ("runuser", "-u", "clerk")


@pytest.mark.parametrize("flags", ["", "--listen-client-urls http://a:2379"])
def test_the_process_of_another_user_never_replaces_a_unit(machine, flags):
    machine.unit("etcd", f"/bin/etcd {flags}")
    machine.start(ETCD, user="clerk", data="/d")
    assert only(machine).where == "etcd.service"


@pytest.mark.parametrize("group", ["user@1001.service/etcd.service", "etcd-backup.service"])
def test_a_process_in_a_group_with_a_similar_name_is_not_the_member(machine, group):
    machine.unit("etcd", "/bin/etcd --listen-client-urls http://a:2379")
    machine.unit("etcd-backup", "/bin/saver")
    machine.start(ETCD, unit=group, data="/d")
    assert only(machine).process is None


def test_a_program_that_only_has_the_name_of_etcd_is_no_member(machine):
    machine.start(ETCD, exe="/usr/bin/su")
    machine.start(["/bin/etcd", "grpc-proxy", "start"], pid=71)
    assert not find_members(machine)


@pytest.mark.parametrize(("parent", "count"), [("/bin/bash", 1), ("/bin/pytest", 0)])
def test_on_this_machine_the_child_of_another_program_is_left_alone(machine, parent, count):
    machine.is_remote = False
    machine.start([parent], pid=60)
    machine.start(ETCD, parent=60, data="/d")
    assert len(find_members(machine)) == count


def test_advice_names_what_an_update_of_the_group_stops_and_starts(machine):
    supervised(machine, "command=/bin/etcd --data-dir /d\n[group:g]\nprograms=kv, other")
    machine.outputs["echo complete"] = "g:kv  FATAL\ng:web  RUNNING\ncomplete\n"
    assert "stops g:web, and starts g:other" in str(only(machine).manager.with_changes)


def test_supervisord_is_asked_only_if_root_alone_can_change_its_files(machine):
    supervised(machine, "command=/bin/etcd --data-dir /%(program_name)s\n[group:g]\nprograms=kv")
    member = only(machine)
    assert (member.data, member.manager.stop.words[-2:]) == ("/kv", ("stop", "g:kv"))
    assert foreign_start(*members_in_force(machine))
    machine.outputs["of_root"] = "another user can change it"
    assert not only(machine).manager.can_start


@pytest.mark.parametrize(("owner", "count"), [(0, 1), (1001, 0)])
def test_a_log_counts_only_for_the_data_of_its_owner(machine, owner, count):
    found = ("data 0 /d/member", f"log 1 {owner} /tmp/nohup.out", "")
    machine.outputs = {"findmnt": "\0".join(found), "journalctl": LOGGED}
    assert len(find_members(machine)) == count


@pytest.mark.parametrize(("silent", "last"), [("", "--data-dir DIR"), ("docker", "start docker")])
def test_an_engine_that_does_not_answer_may_still_have_a_member(machine, silent, last):
    machine.outputs["dockerd"] = silent
    error = nothing_found({"node": explain_empty_search(machine)})
    assert ("No etcd" in error.what) != bool(silent)
    assert str(error.advice.commands[-1]).endswith(last)


@pytest.mark.parametrize("transient", [b"yes", b"no"])
def test_a_unit_that_its_stop_deletes_is_no_manager(transient):
    machine = Mock(ask=Mock(return_value=b"MainPID=7\nTransient=%s\n" % transient))
    assert is_main_process(machine, Mock(pid=7, unit="etcd.service")) == (transient == b"no")
