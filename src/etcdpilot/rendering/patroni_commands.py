"""Commands on a host of Patroni: ask it, pause its failover, and restart it without PostgreSQL."""

import json
import shlex
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import datetime
from typing import Any

from msgspec import Struct

from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.consumers import ConsumerObservation, ConsumerSpec
from etcdpilot.model.spec.host_files import FileToWrite
from etcdpilot.rendering.consumer_settings import at, document_or_empty, text_at

LOST_SECONDS = 90  # without an answer of etcd. By default, Patroni asks every 10 s
REJECTS = "Patroni runs, but its REST API cannot be used"

# Asks the REST API, and leaves its answer in `said`: None if nothing listens. Without -I, Python
# would load modules from the present directory, which may be /tmp. The user of Patroni may be able
# to edit the settings, so the key that they name is read with the rights of that user. Its password
# is read on the host, because other users can see arguments.
ASK = """\
user=$(systemctl show --value -p User -- {unit}.service 2>/dev/null) || user=
python3 -I - {api} "$user" <<'END'
import glob, http.client, json, os, pwd, ssl, sys, time
api, said = json.loads(sys.argv[1]), None
def connect():
    if not api["tls"]:
        return http.client.HTTPConnection(api["address"], timeout=5)
    context = ssl._create_unverified_context()
    if api["certfile"]:
        if os.getuid() == 0:
            owner = os.stat(api["file"]).st_uid
            user = pwd.getpwnam(sys.argv[2]) if sys.argv[2] else pwd.getpwuid(owner)
            os.initgroups(user.pw_name, user.pw_gid)
            os.setgid(user.pw_gid)
            os.setuid(user.pw_uid)
        password = ""
        if api["password_in"]:
            import yaml
            with open(api["file"], "rb") as file:
                password = str(yaml.safe_load(file)[api["password_in"]]["keyfile_password"])
        context.load_cert_chain(api["certfile"], api["keyfile"] or None, lambda: password)
    return http.client.HTTPSConnection(api["address"], timeout=5, context=context)
try:
    connection = connect()
    connection.request("GET", "/patroni")
    said = json.loads(connection.getresponse().read().decode())
except ConnectionRefusedError:
    pass
except (ssl.SSLError, ConnectionError, FileNotFoundError, PermissionError, ImportError) as error:
    sys.exit("{rejects} at %s: %s" % (api["address"], error))
except Exception as error:
    sys.exit("Patroni does not answer at %s: %s" % (api["address"], error))
is_primary = bool(said) and said.get("role") in ("primary", "master", "standby_leader")
{judgement}
END"""

# Patroni answers with the time at which it last reached etcd.
WORKS = """\
if said is None:
    sys.exit("Patroni does not answer at %s: nothing listens there" % api["address"])
if said.get("state") not in ("running", "streaming"):
    sys.exit("PostgreSQL is %s" % said.get("state"))
if said.get("dcs_last_seen", 1 << 40) <= int(os.environ["SINCE"]):
    sys.exit("Patroni has not reached etcd lately")"""
HAS_LOCK = """\
if is_primary and said.get("cluster_unlocked"):
    sys.exit("PostgreSQL is a primary, but Patroni does not have the leader lock")"""

# Outside a pause, Patroni stops PostgreSQL when it ends, and a replica takes over. One that has
# lost etcd cannot be paused, but usually has no primary any more.
NO_FAILOVER = f"""\
def name_in(path):
    try:
        with open(path, "rb") as file:
            return file.read().strip()
    except OSError:
        return b""
if said is None:
    if {{b"postgres", b"postmaster"}} & set(map(name_in, glob.glob("/proc/[0-9]*/comm"))):
        print("PostgreSQL runs, and Patroni does not answer at", api["address"])
        sys.exit(3)
elif not said.get("pause"):
    if is_primary or said.get("dcs_last_seen", 1 << 40) > time.time() - {LOST_SECONDS}:
        sys.exit("Patroni is not paused on this host")"""

# Run as the user of the service, who may read its settings. patronictl ends some errors without a
# status, so the configuration that Patroni keeps in etcd tells whether it has worked. If it cannot
# reach etcd, it tries for ever.
PATRONICTL = r"""tool=$(command -v patronictl) || tool=$(systemctl show --value -p ExecStart -- {unit}.service |
    sed -n 's|^{{ path=\([^ ]*\)/[^/ ]* .*|\1/patronictl|p')
[ -x "$tool" ] || {{ echo 'patronictl was not found' >&2; exit 1; }}
user=$(systemctl show --value -p User -- {unit}.service 2>/dev/null) || user=
control() {{
    seconds=$1
    shift
    set -- timeout "$seconds" "$tool" -c {file} "$@"
    if [ "$(id -u)" = 0 ] && [ -n "$user" ]; then runuser -u "$user" -- "$@"; else "$@"; fi
}}
read_config() {{
    config=$(control 40 show-config) || {{ echo 'patronictl cannot read from etcd' >&2; exit 1; }}
}}
is_paused() {{
    read_config
    printf '%s\n' "$config" | grep -qx 'pause: true'
}}
"""
NOT_PAUSED = "It is not paused."
IS_PAUSED = f"is_paused || {{ echo '{NOT_PAUSED}'; exit 1; }}"
PAUSE = 'said=$(control 130 pause --wait 2>&1); is_paused || { echo "$said" >&2; exit 1; }'
RESUME = 'said=$(control 130 resume --wait 2>&1); ! is_paused || { echo "$said" >&2; exit 1; }'
CONNECTS = "read_config"  # a new connection, with the settings and files that are there now

# A paused Patroni leaves PostgreSQL running, and does not start it either. So for this one action,
# systemd may end only Patroni, whatever the unit says, and must keep the directory with the socket.
# That is not possible if the unit runs a container or a script around Patroni.
ONLY_PATRONI = r"""main=$(systemctl show --value -p MainPID -- {unit}.service) || exit
if [ "$main" != 0 ] && ! grep -Eqx 'patroni.*|python.*' "/proc/$main/comm"; then
    echo "The main process of {unit}.service is $(cat "/proc/$main/comm"), so its {action} could stop PostgreSQL." >&2
    echo 'In the cluster file, set restart: to a command that restarts only Patroni.' >&2
    exit 1
fi
folder=/run/systemd/system/{unit}.service.d
file=$folder/zz-etcdpilot.conf
trap 'rm -f -- "$file"; rmdir -- "$folder" 2>/dev/null; systemctl daemon-reload' EXIT
umask 022
mkdir -p -- "$folder" &&
    printf '%s\n' '[Service]' KillMode=process RuntimeDirectoryPreserve=yes ExecStop= ExecStopPost= {more} >"$file" &&
    systemctl daemon-reload && systemctl {action} -- {unit}.service"""

# Outside a pause, Patroni stops PostgreSQL when it is asked to end. Without etcd, it first retries
# its requests for a long time. It has no state of its own that a kill could damage.
AT_ONCE = "KillSignal=SIGKILL SuccessExitStatus=SIGKILL"
# Tells that stop from one by the user, also if the state directory is lost. A reboot ends both.
STOP_MARK = "/run/etcdpilot-{unit}.stopped"

# The user of Patroni may be able to edit its settings. So the programs that they name run with the
# rights of that user.
POSTGRES = """\
user=$(systemctl show --value -p User -- {unit}.service 2>/dev/null) || user=
[ -n "$user" ] || user=$(stat -c %U -- {file})
data={data} programs={programs}
postgres() {{
    tool=$programs$1
    shift
    set -- env LC_ALL=C LANGUAGE= "$tool" -D "$data" "$@"
    if [ "$(id -u)" = 0 ]; then runuser -u "$user" -- "$@"; else "$@"; fi
}}
cd /
"""
NODE = """\
echo "unit: $(systemctl is-active -- {unit}.service)"
[ ! -e {mark} ] || echo 'stopped by etcdpilot: yes'
[ -n "$data" ] || exit 0
[ -e "$data/global/pg_control" ] || {{ [ -e "$data" ] && [ ! -x "$data" ]; }} || echo 'data: none'
for name in standby.signal recovery.conf backup_label; do
    [ ! -e "$data/$name" ] || echo 'standby: yes'
done
! postgres pg_ctl status >/dev/null 2>&1 || echo 'postgres: runs'
postgres pg_controldata 2>/dev/null || :"""
TELLS = 'print("api:", json.dumps(said))'
# A fast shutdown sends the rest of the WAL to the replicas.
STOP_POSTGRES = "postgres pg_ctl stop -m fast -t 30 || postgres pg_ctl stop -m immediate"

ObservedConsumers = Iterable[tuple[str, Known[ConsumerObservation] | Unknown]]


def patronictl(consumer: ConsumerSpec, script: str) -> str:
    """`script`: IS_PAUSED, PAUSE, RESUME or CONNECTS."""
    return PATRONICTL.format(unit=consumer.unit, file=shlex.quote(consumer.file)) + script


def patroni_check(consumer: ConsumerSpec, settings: str, *, restarted: bool = False) -> str:
    """A restart that takes long lets the lock expire. It must be back before the pause ends."""
    return asking(consumer, settings, f"{WORKS}\n{HAS_LOCK}" if restarted else WORKS)


def may_restart_command(consumer: ConsumerSpec, settings: str) -> str:
    """Succeeds if a restart causes no failover. Patroni itself knows best whether it is paused.
    While it does not answer, it will learn that from etcd."""
    own_answer = asking(consumer, settings, NO_FAILOVER)
    return (
        f'{own_answer}\ncode=$?\n[ "$code" = 3 ] || exit "$code"\n{patronictl(consumer, IS_PAUSED)}'
    )


def restart_command(consumer: ConsumerSpec) -> str:
    return consumer.restart or ONLY_PATRONI.format(unit=consumer.unit, action="restart", more="")


def stop_command(consumer: ConsumerSpec) -> str:
    """Stops Patroni at once, and leaves PostgreSQL as it is."""
    stop = ONLY_PATRONI.format(unit=consumer.unit, action="stop", more=AT_ONCE)
    return f"touch -- {stop_mark(consumer)}\n{stop}"


def stop_mark(consumer: ConsumerSpec) -> str:
    return shlex.quote(STOP_MARK.format(unit=consumer.unit))


def start_command(consumer: ConsumerSpec) -> str:
    """Starts a Patroni that `stop_command` has stopped. Any other is restarted or reloaded."""
    if consumer.can_stop:
        start = ONLY_PATRONI.format(unit=consumer.unit, action="start", more="")
        return f"{start} && rm -f -- {stop_mark(consumer)}"
    return consumer.restart or consumer.reload


def node_command(consumer: ConsumerSpec, settings: str) -> str:
    """Prints `name: value` lines: the answer of the REST API, and PostgreSQL's control data."""
    own_answer = asking(consumer, settings, TELLS)
    files = NODE.format(unit=consumer.unit, mark=stop_mark(consumer))
    return f"{own_answer}\n{with_postgres(consumer, settings, files)}"


def stop_postgres_command(consumer: ConsumerSpec, settings: str) -> str:
    return with_postgres(consumer, settings, STOP_POSTGRES)


def with_postgres(consumer: ConsumerSpec, settings: str, script: str) -> str:
    """Gives a script the data directory, and a function that runs PostgreSQL's programs on it."""
    document = document_or_empty(settings)
    programs = text_at(document, "postgresql", "bin_dir")
    prelude = POSTGRES.format(
        unit=consumer.unit,
        file=shlex.quote(consumer.file),
        data=shlex.quote(text_at(document, "postgresql", "data_dir")),
        programs=shlex.quote(programs and f"{programs}/"),
    )
    return prelude + script


def asking(consumer: ConsumerSpec, settings: str, judgement: str) -> str:
    api = json.dumps({"file": consumer.file, **rest_api(settings)})
    return ASK.format(
        unit=consumer.unit, api=shlex.quote(api), rejects=REJECTS, judgement=judgement
    )


def rest_api(settings: str) -> dict[str, Any]:
    """How to reach it on its own host. If it asks for a certificate, that of patronictl is shown,
    or else its own."""
    document = document_or_empty(settings)
    listens = text_at(document, "restapi", "listen") or "127.0.0.1:8008"
    host, _, port = listens.split(",")[-1].rpartition(":")
    if host in ("", "*", "0.0.0.0", "::", "[::]"):
        host = "127.0.0.1"
    elif ":" in host and not host.startswith("["):
        host = f"[{host}]"
    section = "ctl" if text_at(document, "ctl", "certfile") else "restapi"
    is_required = text_at(document, "restapi", "verify_client") == "required"
    return {
        "address": f"{host}:{port}",
        "tls": bool(text_at(document, "restapi", "certfile")),
        "certfile": text_at(document, section, "certfile") if is_required else "",
        "keyfile": text_at(document, section, "keyfile"),
        "password_in": section if at(document, section, "keyfile_password") else "",
    }


# The note on a host of Patroni that says whether etcdpilot has paused its failover. It outlives the
# state directory.
#
# A pause may be resumed from another host while the first one cannot be reached. So a resumption is
# noted too, and the newest note of all hosts counts.


class FailoverNote(Struct, frozen=True):
    paused: bool
    written: float  # seconds since 1970, by the clock of etcdpilot's machine


def note_file(consumer: ConsumerSpec, now: datetime, *, paused: bool) -> FileToWrite:
    note = to_json(FailoverNote(paused, now.timestamp()))
    return FileToWrite(consumer.failover_note, 0o644, "", f"{json.dumps(note)}\n".encode())


def is_noted_as_paused(hosts: Iterable[ConsumerSpec], observed: ObservedConsumers) -> bool:
    """`hosts`: those of one program. A pause outlives its cluster: Patroni keeps a copy of its
    settings, and writes it into the next one."""
    notes = list(notes_on(hosts, observed))
    return bool(notes) and max(notes, key=lambda each: each.written).paused


def notes_on(hosts: Iterable[ConsumerSpec], observed: ObservedConsumers) -> Iterator[FailoverNote]:
    """A damaged one counts as missing."""
    by_title = dict(observed)
    for consumer in hosts:
        found = by_title.get(consumer.title)
        if isinstance(found, Known) and (file := found.value.file(consumer.failover_note)):
            with suppress(ValueError):
                yield from_json(FailoverNote, json.loads(file.text))
