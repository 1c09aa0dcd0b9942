"""Builds clusters on test hosts as other tools and tutorials do: with the same paths, units,
options and certificates, but without their installers."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime

from etcdpilot.model.spec.certificates import (
    AuthoritySpec,
    CertificateSpec,
    KeyKind,
    Purpose,
    split_hosts,
)
from etcdpilot.pki.authority import Authority, issue, make_authority
from etcdpilot.pki.private_keys import key_pem
from lab.hosts.host import Host
from lab.hosts.host_packages import install_packages
from lab.hosts.installations.container_images import image_name, load_images
from lab.support.etcd_versions import Etcd


@dataclass(frozen=True)
class Layout:
    """How one tool or tutorial installs etcd. In the texts, `{name}` and `{address}` are those of
    the member, and `{cluster}` has all members with their peer URLs.

    `certificates`: pairs of a certificate and its key. `authority`: the certificate of the CA and,
    if the tool leaves it on the hosts, its key.
    """

    name: str
    unit: str = "/etc/systemd/system/etcd.service"
    service: str = ""  # lines of the [Service] section; empty if the layout writes no unit
    files: dict[str, str] = field(default_factory=dict)
    program: str = "/usr/local/bin/etcd"
    flags: str = ""
    data: str = "/var/lib/etcd"
    user: str = "root"
    authority: tuple[str, str] = ("", "")
    certificates: tuple[tuple[str, str], ...] = ()
    client: tuple[str, str] = ("", "")  # the certificate and key of a program that uses etcd
    members: str = "etcd-{number}"  # the names of members
    starts: str = "etcd"  # the service that starts etcd; empty if nothing does at a boot
    start: str = "systemctl start --no-block etcd"  # how its operator starts a stopped member
    stop: str = "systemctl stop etcd"
    packages: tuple[str, ...] = ()  # see `host_packages`; etcd-server brings its own release
    in_docker: bool = False  # needs hosts of `engine_image`; `{image}` is the image of etcd
    disk: str = ""  # the mount point of an additional disk
    setup: str = ""  # a script that runs before the data directory is created

    @property
    def scheme(self) -> str:
        return "https" if self.certificates else "http"


def listening(scheme: str, loopback: str = "") -> str:
    """The URLs of a member as flags. `loopback`: the scheme of a further client URL, on the
    loopback address."""
    near = f",{loopback}://127.0.0.1:2379" if loopback else ""
    return (
        f"--listen-peer-urls {scheme}://{{address}}:2380 --initial-advertise-peer-urls {scheme}://{{address}}:2380 "
        f"--listen-client-urls {scheme}://{{address}}:2379{near} --advertise-client-urls {scheme}://{{address}}:2379"
    )


def variables(flags: str) -> str:
    """The same options as lines of an environment file."""
    pairs = re.findall(r"--([a-z-]+)[ =]([^ ]+)", flags)
    return "".join(f"ETCD_{name.upper().replace('-', '_')}={value}\n" for name, value in pairs)


def certified(folder: str, server: str, peer: str, ca: str, ending: str = ".pem") -> str:
    key = "-key.pem" if ending == ".pem" else ".key"
    return (
        f"--cert-file={folder}/{server}{ending} --key-file={folder}/{server}{key} --trusted-ca-file={folder}/{ca} "
        f"--peer-cert-file={folder}/{peer}{ending} --peer-key-file={folder}/{peer}{key} --peer-trusted-ca-file={folder}/{ca}"
    )


FORMING = "--initial-cluster {cluster} --initial-cluster-state new --initial-cluster-token"
NOTIFY = "Type=notify\nLimitNOFILE=65536\nRestartSec=5s\n"

DEBIAN = Layout(
    "the package of Debian and Ubuntu",
    unit="/usr/lib/systemd/system/etcd.service",
    service="Type=notify\nUser=etcd\nLimitNOFILE=65536\nRestart=on-abnormal\nPermissionsStartOnly=true\n"
    'Environment=ETCD_DATA_DIR="/var/lib/etcd/default"\nEnvironment=ETCD_NAME=%H\nEnvironmentFile=-/etc/default/%p\n'
    "ExecStart=/usr/bin/etcd $DAEMON_ARGS\n",
    files={
        "/etc/default/etcd": variables(
            f"--name={{name}} {listening('http', 'http')} {FORMING} debian"
        )
    },
    program="/usr/bin/etcd",
    data="/var/lib/etcd/default",
    user="etcd",
)
KUBERNETES = Layout(
    "a tutorial with one certificate for everything",
    unit="/usr/lib/systemd/system/etcd.service",
    service=f"{NOTIFY}WorkingDirectory=/var/lib/etcd/\nEnvironmentFile=-/etc/etcd/etcd.conf\nRestart=on-failure\n"
    "ExecStart={program} {flags}\n",
    program="/bin/etcd",
    flags=f"--name {{name}} {certified('/etc/kubernetes/ssl', 'kubernetes', 'kubernetes', 'ca.pem')} "
    f"{listening('https', 'https')} {FORMING} etcd-cluster-0 --data-dir=/var/lib/etcd",
    authority=("/etc/kubernetes/ssl/ca.pem", ""),
    certificates=(
        ("/etc/kubernetes/ssl/kubernetes.pem", "/etc/kubernetes/ssl/kubernetes-key.pem"),
    ),
)
ALLBLUE = Layout(
    "a tutorial with all files below one directory",
    service=f"{NOTIFY}User=root\nWorkingDirectory=/app/allblue/etcddata/\nEnvironmentFile=/app/allblue/etcd/etcd.conf\n"
    "Restart=on-failure\nExecStart={program} {flags}\n",
    files={"/app/allblue/etcd/etcd.conf": 'ETCD_AUTO_TLS="true"\nETCD_PEER_AUTO_TLS="true"\n'},
    program="/usr/bin/etcd",
    flags=f"--name {{name}} {certified('/app/allblue/etcd/ssl', 'server', 'peer', 'ca.pem')} "
    f"{listening('https', 'http')} {FORMING} etcd-cluster-0 --data-dir=/app/allblue/etcddata",
    data="/app/allblue/etcddata",
    authority=("/app/allblue/etcd/ssl/ca.pem", "/app/allblue/etcd/ssl/ca-key.pem"),
    certificates=tuple(
        (f"/app/allblue/etcd/ssl/{role}.pem", f"/app/allblue/etcd/ssl/{role}-key.pem")
        for role in ("server", "peer")
    ),
    members="node0{number}",
)
BY_HAND = Layout(
    "a tutorial that starts etcd in a shell",
    program="/usr/local/bin/etcd",
    flags=f"-name {{name}} {listening('http', 'http')} {FORMING} etcd-cluster-1",
    data="/root/{name}.etcd",
    members="infra{number}",
)
PATRONI = Layout(
    "the quick start of Patroni: one member, on the loopback address",
    flags="--data-dir=data/etcd --enable-v2=true",
    data="/root/data/etcd",
    members="default",
)
MASTERS = Layout(
    "a tutorial with the name and address in an environment file",
    service="EnvironmentFile=/etc/etcd.env\nType=notify\nRestart=always\nRestartSec=5s\nLimitNOFILE=40000\n"
    "TimeoutStartSec=0\nExecStart={program} --name ${{PEER_NAME}} {flags}\n",
    files={"/etc/etcd.env": "PEER_NAME={name}\nPRIVATE_IP={address}\n"},
    flags=f"--data-dir /var/lib/etcd {listening('https').replace('{address}', '${{PRIVATE_IP}}')} "
    f"{certified('/etc/kubernetes/pki/etcd', 'server', 'peer', 'ca.pem')} --client-cert-auth --peer-client-cert-auth "
    f"{FORMING} my-etcd-token",
    authority=("/etc/kubernetes/pki/etcd/ca.pem", "/etc/kubernetes/pki/etcd/ca-key.pem"),
    certificates=tuple(
        (f"/etc/kubernetes/pki/etcd/{role}.pem", f"/etc/kubernetes/pki/etcd/{role}-key.pem")
        for role in ("server", "peer")
    ),
    members="master-{number}",
)
CONF = Layout(
    "a tutorial with most options in etcd.conf",
    unit="/usr/lib/systemd/system/etcd.service",
    service=f"{NOTIFY}WorkingDirectory=/var/lib/etcd/\nEnvironmentFile=-/etc/etcd/etcd.conf\nRestart=on-failure\n"
    "ExecStart={program} {flags}\n",
    files={
        "/etc/etcd/etcd.conf": variables(
            f"--name={{name}} --data-dir=/var/lib/etcd {listening('https', 'http')} "
            "--initial-cluster {cluster} --initial-cluster-token etcd-cluster"
        )
    },
    flags=f"{certified('/etc/kubernetes/ssl', 'etcd', 'etcd', 'ca.pem')} --initial-cluster-state new",
    authority=("/etc/kubernetes/ssl/ca.pem", "/etc/kubernetes/ssl/ca-key.pem"),
    certificates=(("/etc/kubernetes/ssl/etcd.pem", "/etc/kubernetes/ssl/etcd-key.pem"),),
    members="etcd{number}",
)
KUBESPRAY = Layout(
    "kubespray",
    service="Type=notify\nUser=root\nEnvironmentFile=/etc/etcd.env\nNotifyAccess=all\nRestart=always\nRestartSec=10s\n"
    "LimitNOFILE=40000\nExecStart={program}\n",
    files={
        "/etc/etcd.env": variables(
            f"--data-dir=/var/lib/etcd {listening('https', 'https')} --metrics=basic --election-timeout=5000 "
            f"--heartbeat-interval=250 --name={{name}} --proxy=off {FORMING} k8s_etcd --auto-compaction-retention=8 "
            "--snapshot-count=10000 --client-cert-auth=true --peer-client-cert-auth=true "
            f"{certified('/etc/ssl/etcd/ssl', 'member-{name}', 'member-{name}', 'ca.pem')}"
        )
        + "ETCDCTL_ENDPOINTS=https://127.0.0.1:2379\nETCDCTL_CACERT=/etc/ssl/etcd/ssl/ca.pem\n"
    },
    authority=("/etc/ssl/etcd/ssl/ca.pem", ""),
    certificates=(
        ("/etc/ssl/etcd/ssl/member-{name}.pem", "/etc/ssl/etcd/ssl/member-{name}-key.pem"),
    ),
    members="etcd{number}",
)
ETCDADM = Layout(
    "etcdadm",
    service="EnvironmentFile=/etc/etcd/etcd.env\nExecStart={program}\nType=notify\nTimeoutStartSec=0\nRestart=on-failure\n"
    "RestartSec=5s\nLimitNOFILE=65536\nNice=-10\nIOSchedulingClass=best-effort\nIOSchedulingPriority=2\n",
    files={
        "/etc/etcd/etcd.env": variables(
            f"--name={{name}} {FORMING} 0a1b2c3d {listening('https', 'https')} --client-cert-auth=true "
            "--peer-client-cert-auth=true --data-dir=/var/lib/etcd --strict-reconfig-check=true "
            f"{certified('/etc/etcd/pki', 'server', 'peer', 'ca.crt', '.crt')}"
        )
        + "GOMAXPROCS=2\n"
    },
    program="/opt/bin/etcd",
    authority=("/etc/etcd/pki/ca.crt", "/etc/etcd/pki/ca.key"),
    certificates=tuple(
        (f"/etc/etcd/pki/{role}.crt", f"/etc/etcd/pki/{role}.key") for role in ("server", "peer")
    ),
)
ROLE = Layout(
    "an Ansible role with a configuration file",
    service=f"{NOTIFY}User=etcd\nRestart=always\nExecStart={{program}} --config-file /etc/etcd/etcd.yaml\n",
    files={
        "/etc/etcd/etcd.yaml": "name: {name}\ndata-dir: /var/lib/etcd\nquota-backend-bytes: 4294967296\n"
        "listen-peer-urls: https://{address}:2380\nlisten-client-urls: https://{address}:2379,https://127.0.0.1:2379\n"
        "initial-advertise-peer-urls: https://{address}:2380\nadvertise-client-urls: https://{address}:2379\n"
        "initial-cluster: {cluster}\ninitial-cluster-token: etcd-role\ninitial-cluster-state: new\n"
        "client-transport-security:\n  cert-file: /etc/etcd/certs/{name}.crt\n  key-file: /etc/etcd/certs/{name}.key\n"
        "  client-cert-auth: true\n  trusted-ca-file: /etc/etcd/certs/ca.crt\n"
        "peer-transport-security:\n  cert-file: /etc/etcd/certs/{name}.crt\n  key-file: /etc/etcd/certs/{name}.key\n"
        "  client-cert-auth: true\n  trusted-ca-file: /etc/etcd/certs/ca.crt\n"
    },
    user="etcd",
    authority=("/etc/etcd/certs/ca.crt", ""),
    certificates=(("/etc/etcd/certs/{name}.crt", "/etc/etcd/certs/{name}.key"),),
)
MANIFEST = "/etc/kubernetes/manifests/etcd.yaml"
# Takes the place of kubelet. It runs the command of each manifest in a chroot, restarts it if it
# ends, and stops it if the manifest was removed or changed. An API server is killed after 2 s,
# because it would wait for a minute until all watches end.
KUBELET = """#!/bin/sh
pod=/run/pod
for each in usr lib lib64 etc/kubernetes var/lib/etcd; do
    [ -e "/$each" ] && mkdir -p "$pod/$each" && mount --bind "$(readlink -f "/$each")" "$pod/$each"
done
keep() {
    while sleep 0.5; do
        [ -f "$1" ] || continue
        manifest=$(cat "$1")
        chroot $pod $(sed -n 's/^    - //p' "$1") &
        main=$!
        while kill -0 $main 2>/dev/null && [ "$(cat "$1" 2>/dev/null)" = "$manifest" ]; do sleep 0.5; done
        kill $main 2>/dev/null
        (sleep "$2" && kill -9 $main 2>/dev/null) &
        wait $main
    done
}
keep /etc/kubernetes/manifests/etcd.yaml 30 &
keep /etc/kubernetes/manifests/kube-apiserver.yaml 2 &
wait
"""
KUBEADM = Layout(
    "kubeadm",
    unit="/etc/systemd/system/kubelet.service",
    service="ExecStart=/bin/sh /opt/kubelet\nKillMode=control-group\n",
    files={
        "/opt/kubelet": KUBELET.replace("{", "{{").replace("}", "}}"),
        MANIFEST: "apiVersion: v1\nkind: Pod\nspec:\n  containers:\n  - command:\n    - {program}\n"
        + re.sub(
            "--([a-z-]+)[ =]([^ ]+) ?",
            r"    - --\1=\2\n",
            f"{listening('https', 'https')} {certified('/etc/kubernetes/pki/etcd', 'server', 'peer', 'ca.crt', '.crt')} "
            "--client-cert-auth=true --peer-client-cert-auth=true --data-dir=/var/lib/etcd --name={name} "
            "--listen-metrics-urls=http://127.0.0.1:2381 --snapshot-count=10000 "
            "--initial-cluster={cluster} --experimental-initial-corrupt-check=true",
        )
        + "    image: registry.k8s.io/etcd\n",
    },
    program="/usr/bin/etcd",
    authority=("/etc/kubernetes/pki/etcd/ca.crt", "/etc/kubernetes/pki/etcd/ca.key"),
    certificates=tuple(
        (f"/etc/kubernetes/pki/etcd/{role}.crt", f"/etc/kubernetes/pki/etcd/{role}.key")
        for role in ("server", "peer")
    ),
    client=(
        "/etc/kubernetes/pki/apiserver-etcd-client.crt",
        "/etc/kubernetes/pki/apiserver-etcd-client.key",
    ),
    members="control-plane-{number}",
    starts="kubelet",
)
SERVICES = (DEBIAN, KUBERNETES, ALLBLUE, MASTERS, CONF, KUBESPRAY, ETCDADM, ROLE)


def build(
    hosts: Sequence[Host], layout: Layout, etcd: Etcd, *, later: Sequence[Host] = (), first: int = 1
) -> Authority:
    """Install and start etcd with this layout on the hosts. The certificates also cover hosts that
    join `later`. `first`: the number in the name of the first member. Returns the CA."""
    now = datetime.now(UTC)
    signer = make_authority(AuthoritySpec("ca", "kubernetes", key=KeyKind.RSA_2048), now)
    names = {host: layout.members.format(number=number) for number, host in enumerate(hosts, first)}
    cluster = ",".join(
        f"{name}={layout.scheme}://{host.address}:2380" for host, name in names.items()
    )
    for host, name in names.items():

        def filled(text: str, host: Host = host, name: str = name) -> str:
            return text.format(name=name, address=host.address, cluster=cluster)

        install(host, layout, filled, etcd)
        if layout.certificates:
            certify(
                host, layout, filled, signer, tuple(each.address for each in (*hosts, *later)), now
            )
    for host in hosts:
        if not layout.starts:
            host.run(layout.start)
        elif layout.service or layout.packages:
            host.run(
                f"systemctl daemon-reload; systemctl enable -q {layout.starts}; "
                f"systemctl start --no-block {layout.starts}"
            )
        else:
            words = layout.flags.format(name=names[host], address=host.address, cluster=cluster)
            host.run(f"cd /root; setsid {layout.program} {words} >/root/etcd.log 2>&1 </dev/null &")
    return signer


def install(host: Host, layout: Layout, filled: Callable[[str], str], etcd: Etcd) -> None:
    if layout.disk:
        host.disk(layout.disk, 1024)
    if layout.packages:
        install_packages(host, *layout.packages)
    if layout.in_docker:
        load_images(host, [etcd.version])
    elif "etcd-server" not in layout.packages:
        host.put(etcd.directory / "etcd", layout.program, 0o755)
    host.run("id -u etcd >/dev/null 2>&1 || systemd-sysusers --inline 'u etcd - \"etcd\" /'")
    if layout.setup:
        host.run(f"set -e; {layout.setup}")
    data, image = filled(layout.data), image_name(etcd.version)
    host.run(f"mkdir -p {data}; chmod 0700 {data}; chown {layout.user}: {data}")
    texts = {
        path: filled(text.replace("{program}", layout.program).replace("{image}", image))
        for path, text in layout.files.items()
    }
    if layout.service:
        lines = layout.service.replace("{program}", layout.program).replace("{flags}", layout.flags)
        after = "docker.service" if layout.in_docker else "network.target"
        unit = (
            f"[Unit]\nAfter={after}\n\n[Service]\n{lines}\n[Install]\nWantedBy=multi-user.target\n"
        )
        texts[layout.unit] = filled(unit)
    for path, text in texts.items():
        write(host, path, text.encode(), 0o755 if text.startswith("#!") else 0o644)


def certify(
    host: Host,
    layout: Layout,
    filled: Callable[[str], str],
    signer: Authority,
    addresses: tuple[str, ...],
    now: datetime,
) -> None:
    certificate, key = layout.authority
    write(host, certificate, signer.certificate_pem, 0o644)
    if key:
        write(host, key, key_pem(signer.key), 0o600)
    dns, ips = split_hosts(("localhost", "127.0.0.1", *addresses))
    spec = CertificateSpec("ca", Purpose.PEER, "etcd", (), dns, ips, key=KeyKind.RSA_2048)
    for place, its_key in layout.certificates:
        leaf = issue(signer, spec, now)
        write(host, filled(place), leaf.certificate_pem, 0o644)
        write(host, filled(its_key), leaf.key_pem, 0o600, layout.user)
    if layout.client[0]:
        leaf = issue(signer, CertificateSpec.of_client("kube-apiserver-etcd-client"), now)
        write(host, layout.client[0], leaf.certificate_pem, 0o644)
        write(host, layout.client[1], leaf.key_pem, 0o600)


def write(host: Host, path: str, data: bytes, mode: int, owner: str = "root") -> None:
    target = host.root / path.removeprefix("/")
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_bytes(data)
    target.chmod(mode)
    if owner != "root":
        host.run(f"chown {owner}: {shlex.quote(path)}")


PROCESSES = """for each in /proc/[0-9]*; do
    read -r name <$each/comm && [ "$name" = etcd ] && stat -c '%n %Y' $each && cut -d' ' -f22 $each/stat
done 2>/dev/null
"""
PLACES = "/etc /usr/local /usr/lib/systemd /opt /app/allblue/etcd"


def state_of(host: Host) -> str:
    """What `adopt` must not change: the process, and every file that belongs to etcd."""
    # To hash the programs takes a second. Their inode or its time would show any write.
    describe = r"-size +1024k -printf '%p %s %i %C@\n' -o -exec sha256sum {} +"
    return host.output_of(
        rf"{PROCESSES} find {PLACES} -newer /proc/1/comm -type f \( {describe} \) 2>/dev/null | sort"
    )


def clear(hosts: Sequence[Host]) -> None:
    """Stop etcd and delete its files, so that another layout can be installed on the same hosts."""
    for host in hosts:
        host.run(
            "systemctl disable -q --now etcd 2>/dev/null; systemctl reset-failed etcd", check=False
        )
        host.kill("etcd")
        host.run(
            "rm -rf /etc/etcd* /etc/default/etcd /app /opt/bin /etc/kubernetes /etc/ssl/etcd /root/*.etcd /var/lib/etcd* "
            "/usr/bin/etcd /usr/local/bin/etcd* /usr/local/libexec/etcdpilot /run/etcdpilot "
            "/etc/systemd/system/etcd.service* /usr/lib/systemd/system/etcd.service; systemctl daemon-reload"
        )
