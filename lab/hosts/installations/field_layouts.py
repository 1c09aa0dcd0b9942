"""Layouts in which the unit's text does not say what runs, or the data directory is more than a
directory. `foreign_layouts.build` installs them."""

from __future__ import annotations

import re
from copy import replace

from lab.hosts.installations.foreign_layouts import (
    DEBIAN,
    FORMING,
    KUBESPRAY,
    NOTIFY,
    Layout,
    certified,
    listening,
    variables,
)

PLAIN = f"--name {{name}} {listening('http', 'http')} {FORMING} field"
SECURE = (
    f"--name {{name}} {listening('https', 'https')} {FORMING} field "
    "--client-cert-auth=true --peer-client-cert-auth=true"
)
RPM_DATA = "/var/lib/etcd/default.etcd"
RPM_SERVICE = (
    f"{NOTIFY}User=etcd\nRestart=on-failure\nWorkingDirectory=/var/lib/etcd/\n"
    "EnvironmentFile=-/etc/etcd/etcd.conf\n"
)
START_SCRIPT = "/opt/etcd/start.sh"


def through_bash(*flags: str) -> str:
    command = " ".join(("GOMAXPROCS=$(nproc)", "{program}", *flags))
    return f'ExecStart=/bin/bash -c "{command}"\n'


def start_script(command: str) -> dict[str, str]:
    """Return a script whose options can be known only by following its variables."""
    flags = PLAIN.replace("{address}", "$ADDRESS").replace("{cluster}", '"$PEERS"')
    arguments = f' {flags} --data-dir "$BASE/data"'.replace(" --", " \\\n  --")
    head = "#!/bin/sh\nBASE=/srv/etcd\nADDRESS={address}\nPEERS={cluster}\n"
    return {START_SCRIPT: f"{head}{command}{arguments}\n"}


DEBIAN_PACKAGE = replace(
    DEBIAN,
    name="the real packages of Debian, where the member is not named after its host",
    packages=("etcd-server", "etcd-client"),
    service="",
)
RPM = Layout(
    "an RPM package, whose unit starts etcd through bash",
    unit="/usr/lib/systemd/system/etcd.service",
    service=RPM_SERVICE + through_bash(),
    files={"/etc/etcd/etcd.conf": variables(f"{PLAIN} --data-dir={RPM_DATA}")},
    program="/usr/bin/etcd",
    data=RPM_DATA,
    user="etcd",
    setup="install -d -o etcd -g etcd /var/lib/etcd",
)
RPM_WITH_FLAGS = replace(
    RPM,
    name="an RPM package with flags inside the quotes of bash",
    # From 3.4 on, etcd refuses an option that is both a flag and a variable.
    service=RPM_SERVICE
    + through_bash(
        r"--name=\"${{MEMBER}}\"", r"--data-dir=\"${{STORE}}\"", "--snapshot-count 9000"
    ),
    files={
        "/etc/etcd/etcd.conf": f'MEMBER="{{name}}"\nSTORE="{RPM_DATA}"\n'
        + variables(PLAIN.removeprefix("--name {name} "))
    },
)
WRAPPER = Layout(
    "a script under a unit, which becomes etcd",
    service=f"{NOTIFY}User=etcd\nRestart=on-failure\nExecStart={START_SCRIPT}\n",
    files=start_script("exec {program}"),
    program="/opt/etcd/bin/etcd",
    data="/srv/etcd/data",
    user="etcd",
)
WRAPPER_WITHOUT_EXEC = replace(
    WRAPPER,
    name="a script under a unit, which stays the parent of etcd",
    service=WRAPPER.service.replace("Type=notify", "Type=simple"),
    files=start_script("{program}"),
)
DOCKER_WRAPPER = replace(
    KUBESPRAY,
    name="a script under a unit, which has the name of etcd and runs a container",
    service="Restart=always\nRestartSec=5s\nEnvironmentFile=-/etc/etcd.env\n"
    "ExecStartPre=-/usr/bin/docker rm --force {name}\nExecStart={program}\n"
    "ExecStop=/usr/bin/docker stop {name}\n",
    files=KUBESPRAY.files
    | {
        KUBESPRAY.program: "#!/bin/bash\n/usr/bin/docker run --name={name} --net=host \\\n"
        "  --memory=512M --restart=on-failure:5 --env-file=/etc/etcd.env \\\n"
        "  -v /var/lib/etcd:/var/lib/etcd:rw -v /etc/ssl/etcd/ssl:/etc/ssl/etcd/ssl:ro \\\n"
        '  {image} /usr/local/bin/etcd "$@"\n'
    },
    in_docker=True,
)
SUPERVISORD = Layout(
    "a program of supervisord",
    unit="/etc/supervisor/conf.d/store.conf",
    packages=("supervisor",),
    files={
        "/etc/supervisor/conf.d/store.conf": "[program:etcd-server]\n"
        f"command={{program}} {PLAIN} --data-dir /data/etcd/etcd-server\n"
        "directory=/opt/etcd\nuser=etcd\nautorestart=true\nredirect_stderr=true\n"
        "stdout_logfile=/var/log/supervisor/%(program_name)s.log\n"
    },
    program="/opt/etcd/etcd",
    data="/data/etcd/etcd-server",
    user="etcd",
    starts="supervisor",
    start="supervisorctl start etcd-server",
    stop="supervisorctl stop etcd-server",
)
NOHUP = Layout(
    "a script that leaves etcd behind with nohup, with relative paths",
    unit=START_SCRIPT,
    files={
        START_SCRIPT: "#!/bin/sh\ncd /srv/etcd/node\n"
        f"nohup ../bin/etcd {PLAIN} --data-dir data.etcd >>etcd.log 2>&1 &\necho $! >etcd.pid\n"
    },
    program="/srv/etcd/bin/etcd",
    data="/srv/etcd/node/data.etcd",
    starts="",
    start=f"systemd-run --quiet --scope setsid {START_SCRIPT}",
    stop="pid=$(cat /srv/etcd/node/etcd.pid); kill $pid; tail --pid=$pid -s 0.1 -f /dev/null",
)
DATA_BEHIND_LINK = Layout(
    "a data directory that is a link to a mount",
    service=f"{NOTIFY}User=etcd\nRestart=on-failure\nExecStart={{program}} {{flags}}\n",
    flags=f"{PLAIN} --data-dir /var/lib/etcd",
    user="etcd",
    disk="/mnt/etcd-disk",
    setup="mkdir -m 700 /mnt/etcd-disk/lost+found; ln -s /mnt/etcd-disk /var/lib/etcd",
)
DATA_IS_HOME = Layout(
    "a role like Autobase: bash, the user's home as data directory, and our paths for TLS",
    service=RPM_SERVICE + through_bash(),
    files={
        "/etc/etcd/etcd.conf": variables(
            f"{SECURE} --data-dir=/var/lib/etcd --tls-min-version=TLS1.2 "
            f"{certified('/etc/etcd/tls', 'server', 'server', 'ca.crt', '.crt')}"
        )
    },
    user="etcd",
    setup="usermod --home /var/lib/etcd etcd; cp -rT /etc/skel /var/lib/etcd; "
    "chown -R etcd: /var/lib/etcd",
    authority=("/etc/etcd/tls/ca.crt", "/etc/etcd/tls/ca.key"),
    certificates=(("/etc/etcd/tls/server.crt", "/etc/etcd/tls/server.key"),),
)
DATA_IS_WORKING_DIRECTORY = Layout(
    "a role like kubeasz: the unit cannot start without the data directory",
    service=f"{NOTIFY}Restart=always\nOOMScoreAdjust=-999\nWorkingDirectory=/var/lib/etcd\n"
    "ExecStart={program} {flags}\n",
    program="/opt/kube/bin/etcd",
    flags=f"--name={{name}} {listening('https', 'http')} {FORMING} field --data-dir=/var/lib/etcd "
    f"--wal-dir= {certified('/etc/kubernetes/ssl', 'etcd', 'etcd', 'ca.pem')}",
    authority=("/etc/kubernetes/ssl/ca.pem", ""),
    certificates=(("/etc/kubernetes/ssl/etcd.pem", "/etc/kubernetes/ssl/etcd-key.pem"),),
)
SANDBOXED = Layout(
    "a role like githubixx: a sandbox, quoted flags, and a log that goes directly to the journal",
    service=f"{NOTIFY}User=etcd\nRestart=on-failure\nPrivateTmp=yes\nProtectSystem=full\n"
    "ProtectHome=yes\nExecStart={program} {flags}\n",
    flags=re.sub(
        r"(--[a-z-]+)[ =](\S*)",
        r'\1="\2"',
        f"{SECURE} --data-dir=/var/lib/etcd --wal-dir= --quota-backend-bytes=0 "
        f"--log-outputs=systemd/journal {certified('/etc/etcd', 'server', 'peer', 'ca-etcd.pem')}",
    ),
    user="etcd",
    setup="install -d -g etcd -m 750 /etc/etcd",
    authority=("/etc/etcd/ca-etcd.pem", "/etc/etcd/ca-etcd-key.pem"),
    certificates=tuple(
        (f"/etc/etcd/{role}.pem", f"/etc/etcd/{role}-key.pem") for role in ("server", "peer")
    ),
)

FIELD_LAYOUTS = {
    "debian-package": DEBIAN_PACKAGE,
    "rpm": RPM,
    "rpm-with-flags": RPM_WITH_FLAGS,
    "wrapper": WRAPPER,
    "wrapper-without-exec": WRAPPER_WITHOUT_EXEC,
    "docker-wrapper": DOCKER_WRAPPER,
    "supervisord": SUPERVISORD,
    "nohup": NOHUP,
    "data-behind-link": DATA_BEHIND_LINK,
    "data-is-home": DATA_IS_HOME,
    "data-is-working-directory": DATA_IS_WORKING_DIRECTORY,
    "sandboxed": SANDBOXED,
}
