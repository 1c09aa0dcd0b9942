"""Commands on the host of a program: how it reads new settings, and how to see that it works."""

from __future__ import annotations

import re
import shlex

from etcdpilot.model.spec.consumers import ConsumerSpec, Program
from etcdpilot.rendering.consumer_settings import document_of, find_flag, text_at

# In a check, $SINCE is the time on the host, in seconds since 1970, right before the program was
# reloaded.

# Kubelet restarts a static pod if its manifest changes. After a change of certificates alone, the
# process is ended, and kubelet starts it again.
RESTART_API_SERVER = """\
if systemctl cat -- {unit}.service >/dev/null 2>&1; then
    systemctl daemon-reload && systemctl restart -- {unit}.service
elif [ {changed} = no ]; then
    kill $(pidof kube-apiserver)
fi"""

# An API server that answers only known users does not say whether it is ready: it gets some time.
CHECK_API_SERVER = """\
pid=$(pidof -s kube-apiserver) || {{ echo 'kube-apiserver does not run'; exit 1; }}
read -r up _ </proc/uptime && read -r life </proc/$pid/stat && set -- ${{life##*) }} && shift 19
age=$((${{up%%.*}} - $1 / $(getconf CLK_TCK)))
[ $(($(date +%s) - age)) -ge $((SINCE - 1)) ] || {{ echo 'kube-apiserver has not restarted yet'; exit 1; }}
if command -v curl >/dev/null; then said=$(curl -sk -m 5 https://127.0.0.1:{port}/readyz)
else said=$(printf 'GET /readyz HTTP/1.0\\r\\n\\r\\n' |
    timeout 5 openssl s_client -quiet -connect 127.0.0.1:{port} 2>/dev/null | sed '1,/^\\r*$/d'); fi
case $said in
ok) ;;
*Unauthorized* | *Forbidden*) [ $age -ge 15 ] || {{ echo 'kube-apiserver has just started'; exit 1; }} ;;
*) echo "kube-apiserver is not ready: $said"; exit 1 ;;
esac"""

# Patroni answers with the time at which it last reached etcd. Without -I, Python would load modules
# from the present directory, which may be /tmp.
CHECK_PATRONI = """\
python3 -I - {url} <<'END'
import json, os, ssl, sys, urllib.request
context = ssl._create_unverified_context()
try:
    with urllib.request.urlopen(sys.argv[1], timeout=5, context=context) as answer:
        said = json.load(answer)
except Exception as error:
    sys.exit(f"Patroni does not answer at {{sys.argv[1]}}: {{error}}")
if said.get("state") not in ("running", "streaming"):
    sys.exit(f"PostgreSQL is {{said.get('state')}}")
if said.get("dcs_last_seen", 1 << 40) <= int(os.environ["SINCE"]):
    sys.exit("Patroni has not reached etcd since it was reloaded")
END"""

# Run as the user of the service, who may read its settings. patronictl ends some errors without a
# status, so the configuration that Patroni keeps in etcd tells whether it has worked.
PATRONICTL = r"""tool=$(command -v patronictl) || tool=$(systemctl show --value -p ExecStart -- {unit}.service |
    sed -n 's|^{{ path=\([^ ]*\)/[^/ ]* .*|\1/patronictl|p')
[ -x "$tool" ] || {{ echo 'patronictl was not found' >&2; exit 1; }}
user=$(systemctl show --value -p User -- {unit}.service 2>/dev/null) || user=
control() {{
    if [ "$(id -u)" = 0 ] && [ -n "$user" ]; then runuser -u "$user" -- "$tool" -c {file} "$@"
    else "$tool" -c {file} "$@"; fi
}}
is_paused() {{
    config=$(control show-config) || exit 1
    printf '%s\n' "$config" | grep -qx 'pause: true'
}}
"""
NOT_PAUSED = "It is not paused."
IS_PAUSED = f"is_paused || {{ echo '{NOT_PAUSED}'; exit 1; }}"
PAUSE = 'said=$(control pause --wait 2>&1); is_paused || { echo "$said" >&2; exit 1; }'
RESUME = 'said=$(control resume --wait 2>&1); ! is_paused || { echo "$said" >&2; exit 1; }'

# A service counts as active from the moment in which it starts, even if it then ends at once.
CHECK_SERVICE = """\
look() {{ systemctl show -p ActiveState -p InvocationID -- {unit}.service; }}
before=$(look)
case $before in *ActiveState=active*) ;; *)
    echo "its service is $(systemctl is-active -- {unit}.service)"; exit 1 ;;
esac
sleep 2
[ "$(look)" = "$before" ] || {{ echo 'its service has started, but ended soon after'; exit 1; }}"""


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
            # A restart would stop PostgreSQL. Patroni reads its certificates for each connection.
            return f"systemctl reload-or-restart -- {consumer.unit}.service"
        case _:
            return f"systemctl daemon-reload && systemctl restart -- {consumer.unit}.service"


def check_command(consumer: ConsumerSpec, settings: str) -> str:
    """`settings`: the text of its settings file."""
    if consumer.check:
        return consumer.check
    match consumer.program:
        case Program.KUBE_APISERVER:
            port = find_flag("secure-port", settings.splitlines())
            is_number = port is not None and re.fullmatch("[0-9]{1,5}", port.value)
            return CHECK_API_SERVER.format(port=port.value if port and is_number else 6443)
        case Program.PATRONI:
            return CHECK_PATRONI.format(url=shlex.quote(patroni_url(settings)))
        case _:
            return CHECK_SERVICE.format(unit=consumer.unit)


def patronictl(consumer: ConsumerSpec, script: str) -> str:
    """`script`: IS_PAUSED, PAUSE or RESUME."""
    return PATRONICTL.format(unit=consumer.unit, file=shlex.quote(consumer.file)) + script


def patroni_url(settings: str) -> str:
    """The address of Patroni's REST API on its own host."""
    try:
        document = document_of(settings)
    except ValueError:  # the plan has a warning about it
        document = {}
    listens = text_at(document, "restapi", "listen") or "127.0.0.1:8008"
    host, _, port = listens.split(",")[-1].rpartition(":")
    if host in ("", "*", "0.0.0.0", "::", "[::]"):
        host = "127.0.0.1"
    scheme = "https" if text_at(document, "restapi", "certfile") else "http"
    return f"{scheme}://{host}:{port}/patroni"
