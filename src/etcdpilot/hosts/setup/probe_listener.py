"""Starts a temporary etcd with the certificates and peer URLs of a new member, to test whether the
other members can connect to it before it joins.

It ends with the SSH connection, so that an interrupted command leaves no process behind.
"""

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, closing, suppress

from msgspec import Struct

from etcdpilot.hosts.scripts.programs import OF_ROOT, VERSION_OF
from etcdpilot.hosts.scripts.write_files import GO_TO
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.errors import HostFailed

# $1 a temporary directory, $2 etcd; then its flags. Ends with its input, or after twenty seconds.
# Prints the last lines of the log if etcd ends before.
LISTEN = (
    GO_TO
    + OF_ROOT
    + VERSION_OF
    + r"""
place=$1 etcd=$2
shift 2
of_root "$etcd" || exit
# shellcheck disable=SC2174 # only the last directory is private
rm -rf -- "$place" && mkdir -p -m 700 -- "$place" && go_into_own "$place" || exit
# The env of uutils passes no signal on, so the shell that kills etcd runs inside of it.
# shellcheck disable=SC2046 # a variable, or none
env -i PATH="$PATH" $(consent_for "$etcd" </dev/null) sh -c '
exec 3<&0
"$0" --data-dir data "$@" >log 2>&1 </dev/null &
etcd=$!
{ timeout 20 cat <&3 >/dev/null 2>&1; kill -9 "$etcd" 2>/dev/null; } &
wait "$etcd" 2>/dev/null' "$etcd" "$@"
status=$?
[ "$status" = 137 ] || tail -n 3 -- log >&2
cd / && rm -rf -- "$place"
[ "$status" = 137 ]
"""
)

ANSWER = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}"


class Trial(Struct, frozen=True):
    """`options`: those of etcd for its peer listener. `beside`: a temporary directory."""

    etcd: str
    beside: str
    options: dict[str, str]


def arguments(trial: Trial) -> tuple[str, ...]:
    """Of a separate cluster with one member, with a random client port on the loopback address."""
    advertised = trial.options["initial-advertise-peer-urls"].split(",")
    flags = trial.options | {
        "name": "probe",
        "initial-cluster": ",".join(f"probe={url}" for url in advertised),
        "initial-cluster-token": "probe",
        "listen-client-urls": "http://127.0.0.1:0",
        "advertise-client-urls": "http://127.0.0.1:0",
    }
    return (trial.beside, trial.etcd, *(f"--{name}={value}" for name, value in flags.items()))


@asynccontextmanager
async def listening_here(name: str, trial: Trial) -> AsyncIterator[None]:
    """On this machine no etcd is needed: only the port and the certificates can be wrong."""
    with ExitStack() as stack:
        try:
            context = server_context(trial.options)
            for url in map(MemberUrl.parse, trial.options["listen-peer-urls"].split(",")):
                server = await asyncio.start_server(answer_request, url.host, url.port, ssl=context)
                stack.callback(server.close)
        except OSError as error:  # an SSLError is one too
            raise HostFailed(
                name,
                f"{name} cannot listen at {trial.options['listen-peer-urls']}.",
                why=f"{error.strerror or error}.",
                remedy="The member was not added. Correct this, and run the command again.",
            ) from error
        yield


async def answer_request(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer), suppress(OSError):
        if await reader.read(4096):
            writer.write(ANSWER)
            await writer.drain()


def server_context(options: dict[str, str]) -> ssl.SSLContext | None:
    if "peer-cert-file" not in options:
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(options["peer-cert-file"], options["peer-key-file"])
    if options.get("peer-client-cert-auth") == "true":
        context.load_verify_locations(options["peer-trusted-ca-file"])
        context.verify_mode = ssl.CERT_REQUIRED
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # etcd trusts an intermediate CA too
    return context
