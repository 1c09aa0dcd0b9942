"""Units are read as the real systemd reads them, and looking at a host starts nothing."""

import random

from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.observing.installed.installations import units_of
from etcdpilot.observing.installed.unit_members import unit_environment
from lab.hosts.installations.foreign_layouts import FORMING, Layout, listening
from lab.support.extent import examples
from tests.hosts.tutorial_cluster import Tutorial

RECORDER = '#!/bin/sh\ncat /proc/$$/cmdline >"/srv/$1.words"\ncat /proc/$$/environ >"/srv/$1.env"\n'
PIECES = (
    *("a", "--b=c", "é", '"a b"', "'a \"b'", '""', "x#y", r"\\", r"\"", r"\x41", r"'\t'", r"\s"),
    *("%%", "%n", "%N", "%p", "%H", "%S", "${V_A}", "${V_B}", "x$V_A", "$$", '"a \\\n# "\n b"'),
)
GAPS = (" ", "\t", " \\\n  ", "\\\n", " \\\n#  --old \\\n ", " \\\n ; it's old\n ")
VALUES = (
    *("", "a", "a b  ", "a # b", '"a b"', "'a\\b'", r'"\$\"x\"\n"', "a\\\nb", '"a\nV_C=b"'),
    *("\"a\" 'b' c", 'a"b c"', r"a\ b", "%H", "${V_B}", "\"--a 'b c'\""),
)


def generated_files(name, draw):
    def word():
        return "".join(draw.choices(PIECES, k=draw.randint(1, 3)))

    def command():
        words = (draw.choice((word(), word(), "$V_A", "$V_B")) for _ in range(5))
        program = draw.choice(("/srv/etcd", "-/srv/etcd", ":/srv/etcd", '"/srv/etcd"'))
        return f"ExecStart = {program} {name}" + "".join(draw.choice(GAPS) + x for x in words)

    def setting():
        return draw.choice(
            (
                f"Environment=V_A=a{draw.choice(GAPS)}V_C={word()}",
                ' Environment="V_B=x y" \\\n',
                "Environment=",
                "EnvironmentFile=",
                "EnvironmentFile=-/srv/%p.a.conf",
                "EnvironmentFile=/srv/%p.*.conf",
                "UnsetEnvironment=V_B",
                "#Environment=V_A=old \\",
                "[Unit]\nEnvironment=V_A=misplaced\n[Service]",
                f"ExecStart=\n{command()}",
            )
        )

    def variable():
        live = draw.choice(("V_A=", " V_B = ", "V_C=", "export V_A=")) + draw.choice(VALUES)
        return draw.choice(
            (live, live, "#V_A='old", "; V_B=old", "# old \\\nV_C=hidden", "[member]")
        )

    def saved(lines):
        text = draw.choice(("", "", "\ufeff")) + "\n".join(lines) + draw.choice(("", "\n"))
        return text.replace("\n", draw.choice(("\n", "\n", "\r\n")))

    unit = f"etc/systemd/system/{name}.service"
    yield unit, saved(["[Service]", "Type=oneshot", command(), setting(), setting()])
    for part in "ab":
        yield f"{unit}.d/{part}.conf", saved(["[Service]", setting(), setting()])
        yield f"srv/{name}.{part}.conf", saved(variable() for _ in range(4))


def test_generated_units_are_read_as_systemd_starts_them(lab):
    lab.clean(1)
    host = lab.hosts[0]
    names = [f"drawn{number}" for number in range(examples(400))]
    (host.root / "srv/etcd").write_text(RECORDER)
    files = {name: dict(generated_files(name, random.Random(name))) for name in names}
    for name in names:
        for path, text in files[name].items():
            (host.root / path).parent.mkdir(exist_ok=True)
            (host.root / path).write_bytes(text.encode())
    host.run(
        f"chmod +x /srv/etcd; systemctl daemon-reload; systemctl start {' '.join(names)}",
        timeout=300,
    )
    host_name = host.output_of("uname -n").encode()

    class HostFiles(LocalMachine):
        def read(self, path):  # /proc shows the name of the reader's machine
            return host_name if path.startswith("/proc/") else super().read(path)

    machine = HostFiles(str(host.root))
    units = units_of(machine)

    def read(path):
        return machine.read(path).decode()

    for name in names:
        unit = units[f"{name}.service"]
        variables = unit_environment(unit, read, machine.names)
        passed = (x for x in read(f"/srv/{name}.env").split("\0") if x.startswith("V_"))
        assert variables == dict(x.split("=", 1) for x in passed), str(files[name])
        assert unit.command(variables) == read(f"/srv/{name}.words").split("\0")[1:-1], str(
            files[name]
        )


MOVED = Layout(
    "a member whose former data directory is left in a comment",
    service="ExecStart={program} {flags} \\\n  --data-dir=/srv/new \\\n#  --data-dir=/srv/old \\\n\n",
    flags=f"--name {{name}} {listening('http')} {FORMING} moved",
    data="/srv/new",
)


def test_data_is_not_recovered_from_a_directory_in_a_comment(lab, tmp_path):
    lab.clean(1)
    site = Tutorial(lab, tmp_path, MOVED, members=1)
    site.hosts[0].run("cp -a /srv/new /srv/old")
    assert site.etcdctl("put /late written")
    site.stop()
    site.damage_database(site.hosts[0])
    site.adopt()
    site.follow(["recover", "data"])
    assert site.is_repaired()
    assert "written" in site.ctl("get", "/late")


def test_looking_does_not_run_a_script_in_the_place_of_etcd(lab, tmp_path):
    lab.clean(1)
    site = Tutorial(lab, tmp_path, MOVED, members=1)
    host = site.hosts[0]
    site.stop()
    host.run(f"printf '#!/bin/sh\\ntouch /srv/ran\\n' >{MOVED.program}")
    site.adopt()
    for command in ("plan", "status", "doctor"):
        assert "etcd-1" in site.run(command, code=None).stdout
    assert not (host.root / "srv/ran").exists()
