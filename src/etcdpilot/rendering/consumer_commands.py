"""Commands on the host of a program: how it reads new settings, and how to see that it reaches
etcd."""

import re
import shlex
from contextlib import suppress
from urllib.parse import urlsplit

from etcdpilot.model.spec.consumers import ConsumerSpec, Program
from etcdpilot.rendering.consumer_flags import flag_value
from etcdpilot.rendering.consumer_settings import coredns_zone, read_settings

# In a check, $SINCE is the time on the host, in seconds since 1970, right before the program was
# reloaded.

# Kubelet restarts a static pod if its manifest changes. After a change of certificates alone, the
# process is ended, and kubelet starts it again.
RESTART_API_SERVER = """\
# shellcheck disable=SC2050 # the template fills in the second condition
if systemctl cat -- {unit}.service >/dev/null 2>&1; then
    systemctl daemon-reload && systemctl restart -- {unit}.service
elif [ {changed} = no ]; then
    # shellcheck disable=SC2046 # a list of PIDs
    kill $(pidof kube-apiserver)
fi"""

# `stays_connected` succeeds if one of $pids keeps a connection to one of the endpoints for two
# seconds. If one side rejects the certificate of the other, the connection ends at once.
# Without ss, only the ports are compared, because /proc has the addresses in hex.
CONNECTIONS = r"""connections_in_proc() {{
    for pid in $pids; do
        sockets=$(readlink -- "/proc/$pid/fd/"*)
        cat "/proc/$pid/net/tcp" "/proc/$pid/net/tcp6" | while read -r _ own peer state _ _ _ _ _ inode _; do
            [ "$state" = 01 ] || continue
            case "$members " in *":$((0x${{peer##*:}})) "*) ;; *) continue ;; esac
            case $sockets in *"socket:[$inode]"*) echo "$own $peer" ;; esac
        done
    done 2>/dev/null
}}
connections() {{
    command -v ss >/dev/null || {{ connections_in_proc; return; }}
    ss -tnp | tr -d '[]' | sed -n 's/::ffff://g; /^ESTAB/p' | while read -r _ _ _ own peer users; do
        case " $members " in *" $peer "*) ;; *) continue ;; esac
        for pid in $pids; do
            case $users in *"pid=$pid,"*) echo "$own $peer" ;; esac
        done
    done
}}
stays_connected() {{
    members=
    set -- {endpoints}
    while [ "$#" -gt 0 ]; do
        for address in "$1" $(getent ahosts -- "$1" | cut -d ' ' -f 1); do members="$members $address:$2"; done
        shift 2
    done
    first=$(connections)
    sleep 2
    [ -n "$first" ] && connections | grep -Fxq -- "$first" && return
    echo "$who no lasting connection to an endpoint in its settings"
    exit 1
}}
"""

# /readyz includes a request to etcd. Address and port come from the process, because its unit may
# take them from variables. An API server that answers only known users does not say whether it is
# ready: it gets some time, and must be connected.
CHECK_API_SERVER = r"""pid=$(pidof -s kube-apiserver) || { echo 'kube-apiserver does not run'; exit 1; }
# shellcheck disable=SC2086 # it splits the fields
read -r up _ </proc/uptime && read -r life <"/proc/$pid/stat" && set -- ${life##*) } && shift 19
age=$((${up%%.*} - $1 / $(getconf CLK_TCK)))
[ $(($(date +%s) - age)) -ge $((SINCE - 1)) ] || { echo 'kube-apiserver has not restarted yet'; exit 1; }
# shellcheck disable=SC2020 # both characters become newlines
flag() { tr '\0=' '\n\n' <"/proc/$pid/cmdline" | sed -n "/^--$1\$/{n;p;}" | grep -x '[0-9a-fA-F.:]*' | tail -n 1; }
address=$(flag 'bind[-_]address') port=$(flag 'secure[-_]port')
case $address in '' | 0.0.0.0 | ::) address=127.0.0.1 ;; *:*) address=[$address] ;; esac
address=$address:${port:-6443}
if command -v curl >/dev/null; then said=$(curl -gsk --noproxy '*' -m 5 "https://$address/readyz")
else said=$(printf 'GET /readyz HTTP/1.0\r\n\r\n' |
    timeout 5 openssl s_client -quiet -connect "$address" 2>/dev/null | sed '1,/^\r*$/d'); fi
case $said in
ok) ;;
*Unauthorized* | *Forbidden*)
    [ $age -ge 15 ] || { echo 'kube-apiserver has just started'; exit 1; }
    # shellcheck disable=SC2034 # without endpoints, nothing reads them
    pids=$pid who='kube-apiserver has'
    stays_connected ;;
*) echo "kube-apiserver is not ready at $address: $said"; exit 1 ;;
esac"""

# A service counts as active from the moment in which it starts, even if it then ends at once.
CHECK_SERVICE = """\
look() {{ systemctl show -p ActiveState -p InvocationID -- {unit}.service; }}
before=$(look)
case $before in *ActiveState=active*) ;; *)
    echo "its service is $(systemctl is-active -- {unit}.service)"; exit 1 ;;
esac
{meanwhile}
[ "$(look)" = "$before" ] || {{ echo 'its service has started, but ended soon after'; exit 1; }}"""

PROCESSES = r"""group=$(systemctl show --value -p ControlGroup -- {unit}.service)
pids=$(grep -lsF -- ":$group" /proc/[0-9]*/cgroup | cut -d / -f 3) who='it has'
"""

# The privileged agent of APISIX is root. It can read a key that the workers cannot.
APISIX_WORKERS = """\
pids=$(for pid in $pids; do ! grep -qas 'worker process' "/proc/$pid/cmdline" || echo "$pid"; done)
who='the workers of APISIX have'
"""

# flannel writes this file once it has read its network and leased a subnet. One that was denied
# stays connected, and tries for ever. A host without the file waits for its first network.
FLANNEL_LEASE = """\
[ ! -e {file} ] || [ "$(stat -c %Y -- {file})" -ge "$SINCE" ] ||
    {{ echo 'flannel has not got its subnet from etcd since it was restarted'; exit 1; }}
"""

# CoreDNS asks etcd for a name that is not in its cache, and answers SERVFAIL (2) if that fails.
# With `fallthrough`, the answer is that of another plugin. Only bash can send UDP by itself.
COREDNS_QUESTION = r"""for pid in $pids; do
    command -v bash >/dev/null && command -v ss >/dev/null || break
    for place in $(ss -ulnp | grep -F "pid=$pid," | tr -d '[]' | tr -s ' ' | cut -d ' ' -f 4); do
        host=${{place%:*}} name=etcdpilot-$(printf %010d $$)
        case $host in '*' | 0.0.0.0 | ::) host=127.0.0.1 ;; esac
        flags=$(timeout 8 bash -c 'exec 3<>"/dev/udp/${{1%\%*}}/$2" &&
            printf "$3" | dd bs=512 iflag=fullblock status=none >&3 &&
            dd bs=512 count=1 status=none <&3' ask "$host" "${{place##*:}}" \
            '\1\1\0\0\0\1\0\0\0\0\0\0\024'"$name"'{zone}\0\0\1\0\1' | od -An -tu1 -j 3 -N 1 2>/dev/null)
        # shellcheck disable=SC2050 # the template fills it in
        [ {falls_through} = no ] || continue
        [ $((${{flags:-2}} % 16)) != 2 ] || {{ echo "CoreDNS at $place cannot answer from etcd"; exit 1; }}
    done
done
"""


def stopped_command(consumer: ConsumerSpec) -> str:
    """Succeeds if the program is stopped, so that it reads its files when it starts. A program that
    has failed is not stopped: perhaps it only lacked these files."""
    stopped = f'[ "$(systemctl is-active -- {consumer.unit}.service)" = inactive ]'
    if consumer.reload:
        return "false"
    if consumer.program is Program.KUBE_APISERVER:
        return f"! pidof kube-apiserver && {stopped}"
    return stopped


def reload_command(consumer: ConsumerSpec, *, settings_changed: bool) -> str:
    if consumer.reload:
        return consumer.reload
    match consumer.program:
        case Program.KUBE_APISERVER:
            changed = "yes" if settings_changed else "no"
            return RESTART_API_SERVER.format(unit=consumer.unit, changed=changed)
        case Program.PATRONI:
            # It reads its certificates for each connection. A restart would stop PostgreSQL, so a
            # unit without ExecReload gets the signal directly.
            unit = f"{consumer.unit}.service"
            return (
                f"if ! systemctl is-active --quiet -- {unit}; then systemctl start -- {unit}\n"
                f"else systemctl reload -- {unit} || systemctl kill --kill-who=main -s HUP -- {unit}; fi"
            )
        case _:
            return f"systemctl daemon-reload && systemctl restart -- {consumer.unit}.service"


def check_command(consumer: ConsumerSpec, settings: str) -> str:
    """`settings`: the text of its settings file."""
    from etcdpilot.rendering.patroni_commands import patroni_check

    if consumer.check:
        return consumer.check
    if consumer.program is Program.PATRONI:
        return patroni_check(consumer, settings)
    endpoints = endpoints_in(consumer.program, settings)
    functions = CONNECTIONS.format(endpoints=shlex.join(endpoints))
    if consumer.program is Program.KUBE_APISERVER:
        return (functions if endpoints else "stays_connected() { :; }\n") + CHECK_API_SERVER
    if not endpoints:  # the plan has a warning about it
        return CHECK_SERVICE.format(unit=consumer.unit, meanwhile="sleep 2")
    processes = PROCESSES.format(unit=consumer.unit)
    meanwhile = f"{processes}{own_evidence(consumer.program, settings)}stays_connected"
    return functions + CHECK_SERVICE.format(unit=consumer.unit, meanwhile=meanwhile)


def check_after_update(consumer: ConsumerSpec, settings: str, *, restarted: bool) -> str:
    """A Patroni that was only reloaded keeps its connections, which say nothing about new files."""
    from etcdpilot.rendering.patroni_commands import CONNECTS, patroni_check, patronictl

    check = check_command(consumer, settings)
    if restarted and not consumer.check:
        return patroni_check(consumer, settings, restarted=True)
    if consumer.check or not consumer.pauses:
        return check
    return f"{{\n{check}\n}} || exit 1\n{patronictl(consumer, CONNECTS)}"


def checks_only_service(consumer: ConsumerSpec, settings: str) -> bool:
    """Whether its check cannot tell if it reaches etcd."""
    if consumer.check or consumer.program in (Program.PATRONI, Program.KUBE_APISERVER):
        return False
    return not endpoints_in(consumer.program, settings)


def own_evidence(program: Program, settings: str) -> str:
    match program:
        case Program.APISIX:
            return APISIX_WORKERS
        case Program.FLANNEL:
            file = flag_value("subnet-file", settings) or "/run/flannel/subnet.env"
            return FLANNEL_LEASE.format(file=shlex.quote(file))
        case _:
            zone, falls_through = coredns_zone(settings)
            labels = re.findall(r"[A-Za-z0-9_-]{1,63}", zone)
            return COREDNS_QUESTION.format(
                zone="".join(f"\\{len(label):03o}{label}" for label in labels),
                falls_through="yes" if falls_through else "no",
            )


def endpoints_in(program: Program, settings: str) -> list[str]:
    """Host and port of each, in turn. Empty unless all can be read: a variable may stand there."""
    with suppress(ValueError):
        found = read_settings(program, settings)
        urls = [urlsplit(url if "//" in url else f"//{url}") for url in found.urls] if found else []
        if all(re.fullmatch(r"[\w.:-]+", url.hostname or "") and url.port for url in urls):
            return [word for url in urls for word in (url.hostname or "", str(url.port))]
    return []
