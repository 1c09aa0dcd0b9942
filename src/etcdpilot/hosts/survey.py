"""Finds every etcd that runs on a host, with all that its process shows: its options, its user, and
what started it. Changes nothing."""

import posixpath

from etcdpilot.hosts import look
from etcdpilot.hosts.inventory import CONFIGURATION, PROCESSES
from etcdpilot.hosts.script_output import Answers, pairs_in
from etcdpilot.libs.values import dataclass
from etcdpilot.model.state.locks import printable
from etcdpilot.model.state.observation import Process


@dataclass(frozen=True, slots=True)
class FoundEtcd:
    """A running etcd that something else may have installed."""

    process: Process
    user: str
    unit: str  # its systemd service without the ending, or the path of a static pod's manifest
    data: str  # the directory of the database that it has open; empty if it has none yet
    in_container: bool


# systemd counts a process that was started by hand to the service of sshd or of a session. It is a
# service of its own only if it is the main process.
SURVEY = (
    CONFIGURATION
    + PROCESSES
    + r"""
say() { printf '%s\0' "$@"; }
read -r uptime _ </proc/uptime
clock=$(date +%s.%N)
for pid in $(etcd_processes); do
    exe=$(readlink "/proc/$pid/exe") || continue
    read -r life <"/proc/$pid/stat" || continue
    service=$(sed -n 's|.*/\([^/]*\.service\).*|\1|p' "/proc/$pid/cgroup" | head -n 1)
    [ -n "$service" ] && [ "$(systemctl show -p MainPID -- "$service")" = "MainPID=$pid" ] || service=''
    container=''
    [ "/proc/$pid/root" -ef / ] || container=yes
    say clock "$clock" uptime "$uptime" pid "$pid" exe "$exe" life "${life##*) }" \
        arguments "$(base64 -w 0 "/proc/$pid/cmdline")" environment "$(base64 -w 0 "/proc/$pid/environ")" \
        directory "$(readlink "/proc/$pid/cwd")" config "$(configuration_of "$pid")" \
        user "$(stat -c %U "/proc/$pid")" service "$service" container "$container" \
        data "$(readlink "/proc/$pid/fd/"* | sed -n 's|/member/snap/db$||p' | head -n 1)" end ''
done
for manifest in /etc/kubernetes/manifests/*; do
    grep -qsE -- '^[^#]*--(data-dir|listen-peer-urls)=' "$manifest" && say manifest "$manifest"
done
exit 0
"""
)


def found_etcds(printed: bytes) -> tuple[FoundEtcd, ...]:
    """ValueError if this is not the output of the script."""
    pairs = pairs_in(printed)
    manifests = Answers(pairs)["manifest"]
    etcds, facts = [], Answers()
    for word, value in pairs:
        if word == "end":
            etcds.append(etcd(facts, manifests))
            facts = Answers()
        else:
            facts[word].append(value)
    return tuple(etcds)


def etcd(facts: Answers, manifests: list[str]) -> FoundEtcd:
    process = look.process(facts)
    if process is None:
        raise ValueError("its answer is not complete")
    in_container = facts["container"] == ["yes"]
    unit = facts["service"][0].removesuffix(".service")
    if in_container and manifests:
        unit = manifests[0]
    data = printable(facts["data"][0])
    return FoundEtcd(
        process,
        facts["user"][0],
        unit,
        data and posixpath.normpath(data),
        in_container,
    )
