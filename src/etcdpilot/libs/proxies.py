"""Chooses the proxy for a URL. httpx2 does not tell its own choice, which errors must name."""

import ipaddress
from collections.abc import Iterable
from urllib.parse import urlsplit


def proxy_url(url: str, proxy: str, exceptions: Iterable[str]) -> str:
    """Return `proxy` as a URL. Empty without one, or if an entry of $NO_PROXY covers `url`."""
    parts = urlsplit(url)
    host, port = parts.hostname or "", parts.port or (443 if parts.scheme == "https" else 80)
    if not proxy or any(
        covers(x.strip().lower().removesuffix(f":{port}"), host) for x in exceptions
    ):
        return ""
    return proxy if "://" in proxy else f"http://{proxy}"


def covers(exception: str, host: str) -> bool:
    try:
        return ipaddress.ip_address(host) in ipaddress.ip_network(exception.strip("[]"), False)
    except ValueError:
        domain = exception.lstrip("*.")
        return exception in ("*", host) or (bool(domain) and host.endswith(f".{domain}"))
