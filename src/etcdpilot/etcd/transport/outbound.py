"""The one way to web servers: mirrors, heartbeat URLs, object stores and discovery services.

urllib's own TLS settings differ between Pythons. Since 3.13 it refuses many CAs of companies, and a
Python with its own OpenSSL does not know the CAs that an administrator has added to the system.
urllib takes its proxy from the variables in `files.environment.NETWORK_SETTINGS`.
"""

import http.client
import os
import ssl
import urllib.request
from contextlib import suppress

from etcdpilot.etcd.transport.authorities import PLACES
from etcdpilot.etcd.transport.tls_context import client_context


def outbound_context(ca: bytes | None = None) -> ssl.SSLContext:
    """Return a context that trusts `ca`, or else the CAs of this machine and of this Python.

    $SSL_CERT_FILE takes the place of their files. Raises ssl.SSLError if one has no certificate.
    """
    context = client_context(ca, None, None)
    if ca:
        return context
    context.set_default_verify_paths()  # adds $SSL_CERT_DIR
    if not os.environ.get("SSL_CERT_FILE"):
        loaded = os.path.realpath(ssl.get_default_verify_paths().cafile or "")
        for path in set(map(os.path.realpath, PLACES)) - {loaded}:
            with suppress(OSError):
                context.load_verify_locations(path)
    return context


def open_url(
    request: urllib.request.Request,
    seconds: float,
    *handlers: urllib.request.BaseHandler,
    context: ssl.SSLContext | None = None,
) -> http.client.HTTPResponse:
    """Send the request, and return the answer. Raises the errors of `urllib.request.urlopen`."""
    secure = urllib.request.HTTPSHandler(context=context or outbound_context())
    answer: http.client.HTTPResponse = urllib.request.build_opener(secure, *handlers).open(
        request, timeout=seconds
    )
    return answer
