"""No advice mounts a disk over data before it has looked at that disk."""

import subprocess
from copy import replace

import pytest

from etcdpilot.diagnosing.failed_starts.unit_remedies import ELSEWHERE
from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.observing.starts.failed_starts import parse_declared_disk
from tests.unit.doctor_evidence import cluster_evidence
from tests.unit.start_evidence import EMPTY, SERVES, all_down, one_down, seen

PLACE = "/var/lib/etcd"
DISK = parse_declared_disk("What=/dev/sdb\nType=ext4\nOptions=noatime,nofail,password=hush")
STOPPED = seen(2, SERVES, unmounted=PLACE, declared_disk=DISK)
BLANK = seen(2, data=EMPTY, unmounted=PLACE)
STAND_INS = "".join(
    f'{program}() {{ echo {program} "$@"; }}\n'
    for program in ("mount", "umount", "mountpoint", "systemctl", "flock", "sync")
)


def shell_lines(evidence):
    (finding,) = (x for x in diagnose(evidence) if x.rule == "DATA-021" and "m2" in x.where)
    return [str(each) for each in finding.remedy.commands if not each.ours]


def write_database(folder, text):
    (folder / "member/snap").mkdir(parents=True)
    (folder / "member/snap/db").write_text(text)


@pytest.mark.parametrize("on_disk", ["", "real"])
@pytest.mark.parametrize("serves", [True, False])
def test_only_the_command_that_fits_the_disk_stops_the_member(tmp_path, serves, on_disk):
    serving = cluster_evidence(starts=(replace(STOPPED, runs=True),))
    look, move, *_, switch = shell_lines(serving if serves else one_down(STOPPED))
    write_database(tmp_path / "place", "present")
    if on_disk:
        write_database(tmp_path / "disk", on_disk)

    def run(line):
        script = STAND_INS + line.replace(ELSEWHERE, "disk").replace(PLACE, "place")
        return subprocess.check_output(["sh", "-c", f"{script}; :"], cwd=tmp_path, text=True)

    assert run(look).startswith("mount -t ext4 -o noatime /dev/sdb disk\n")
    wrong, right = map(run, (move, switch) if on_disk else (switch, move))
    assert "systemctl stop" not in wrong and "mount place" not in wrong
    assert right.index("systemctl stop") < right.index("mount place")
    assert (tmp_path / "disk/member/snap/db").read_text() == (on_disk or "present")


def test_a_disk_is_mounted_at_once_only_if_it_hides_no_member():
    assert shell_lines(one_down(BLANK)) == [f"mount {PLACE}"]
    other = seen(1, unmounted=PLACE)
    other = replace(other, location=replace(other.location, host="h2", data=f"{PLACE}/m1"))
    assert ELSEWHERE in shell_lines(all_down(other, BLANK))[0]
