"""Requests to etcd's v2 API of a cluster without TLS, as an old client sends them."""

from __future__ import annotations

import base64
import json
import urllib.error
import urllib.request
from typing import Any
from urllib.parse import quote, urlencode


def ask_v2(url: str, method: str, path: str, body: str | dict = "", login: str = "") -> Any:
    """The answer, also if it is an error. A `body` that is a dictionary is sent as JSON."""
    headers = {"Content-Type": "application/json"} if isinstance(body, dict) else {}
    if login:
        headers["Authorization"] = f"Basic {base64.b64encode(login.encode()).decode()}"
    data = (json.dumps(body) if isinstance(body, dict) else body).encode() or None
    request = urllib.request.Request(f"{url}/v2{path}", data, headers, method=method)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        answer = opener.open(request, timeout=30)
    except urllib.error.HTTPError as error:
        answer = error
    with answer:
        text = answer.read()
    return json.loads(text) if text.startswith(b"{") else {}


def put_v2(url: str, key: str, value: str | None, ttl: int = 0) -> None:
    """Without a value, a directory."""
    fields = ({"dir": "true"} if value is None else {"value": value}) | (
        {"ttl": ttl} if ttl else {}
    )
    assert "node" in ask_v2(url, "PUT", f"/keys{quote(key)}", urlencode(fields))


def v2_node(url: str, key: str) -> dict[str, Any]:
    return ask_v2(url, "GET", f"/keys{quote(key)}").get("node", {})


def v2_value(url: str, key: str) -> str | None:
    return v2_node(url, key).get("value")
