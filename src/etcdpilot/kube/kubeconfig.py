"""Finds the API server and the login as kubectl does: --kubeconfig, then the files of $KUBECONFIG,
then ~/.kube/config, then the service account of our own pod."""

import base64
import binascii
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

import yaml

from etcdpilot.files.misplaced_secrets import require_path, require_paths_in
from etcdpilot.files.user_files import clean_pem, read_pem, read_text
from etcdpilot.libs.proxies import proxy_url
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import KUBECONFIG, SECRET
from etcdpilot.model.sentences import listed

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
SECTIONS = ("cluster", "context", "user")
TLS = ("certificate-authority", "certificate-authority-data", "insecure-skip-tls-verify")
BEFORE_EXEC = ("token", "tokenFile", "username", "client-certificate", "client-certificate-data")


@dataclass(frozen=True, slots=True)
class LoginProgram:
    """An exec plugin. `request` is what it gets in $KUBERNETES_EXEC_INFO."""

    command: tuple[str, ...]
    environment: Mapping[str, str] = field(repr=False)
    request: Mapping[str, Any]
    may_ask: bool
    install_hint: str


@dataclass(frozen=True, slots=True)
class KubeCredentials:
    authorization: str = field(default="", repr=False)  # the value of the header
    certificate: bytes = b""
    key: bytes = field(default=b"", repr=False)


@dataclass(frozen=True, slots=True)
class KubeAccess:
    """`source` names where the login is from, for messages. `headers` are for impersonation."""

    server: str
    source: str
    context: str = ""
    namespace: str = "default"
    inside: bool = False
    ca: bytes = b""
    verifies: bool = True
    server_name: str = ""
    proxy: str = field(default="", repr=False)
    credentials: KubeCredentials = field(default_factory=KubeCredentials)
    token_file: Path | None = None
    program: LoginProgram | None = None
    headers: tuple[tuple[str, str], ...] = ()
    file: Path | None = None  # that has the context


@dataclass(frozen=True, slots=True)
class ConfigEntry:
    """A cluster, context or user. Its paths are relative to its own file."""

    file: Path
    title: str
    values: Mapping[str, Any] = field(repr=False)

    def wrong(self, why: str) -> SpecError:
        return SpecError(f"The {self.title} in {self.file} cannot be used.", why=why)

    def text(self, key: str) -> str:
        value = self.values.get(key)
        if isinstance(value, dict | list):
            raise self.wrong(f"`{key}` must be a string.")
        return "" if value is None else str(value).strip()

    def part(self, key: str) -> ConfigEntry:
        value = self.values.get(key) or {}
        if not isinstance(value, dict):
            raise self.wrong(f"`{key}` must be a mapping.")
        return ConfigEntry(self.file, self.title, value)

    def items(self, key: str, of: type = object) -> list[Any]:
        value = self.values.get(key) or []
        if not isinstance(value, list) or not all(isinstance(each, of) for each in value):
            raise self.wrong(f"`{key}` must be a list{' of mappings' if of is dict else ''}.")
        return value

    def path(self, key: str) -> Path | None:
        require_path(self.text(key), f"`{key}` in {self.file}")
        return self.file.parent / self.text(key) if self.text(key) else None

    def pem(self, key: str, *, is_key: bool = False) -> bytes:
        if encoded := self.text(f"{key}-data"):
            try:
                data = base64.b64decode("".join(encoded.split()), validate=True)
            except binascii.Error, ValueError:
                raise self.wrong(f"`{key}-data` is not base64.") from None
            return clean_pem(data, f"{key}-data of the {self.title} in {self.file}", is_key=is_key)
        path = self.path(key)
        return read_pem(path, is_key=is_key) if path else b""


def find_access(
    kubeconfig: str, context: str, environment: Mapping[str, str], account: Path = SERVICE_ACCOUNT
) -> KubeAccess:
    """SpecError with the cause if there is none."""
    if not kubeconfig:
        require_paths_in(environment, ["KUBECONFIG"])
    named = [each for each in environment.get("KUBECONFIG", "").split(os.pathsep) if each]
    usual = Path(environment.get("HOME") or "~", ".kube", "config")
    candidates = [Path(each).expanduser() for each in ([kubeconfig] if kubeconfig else named)]
    candidates = list(dict.fromkeys(candidates)) or [usual.expanduser()]
    files = candidates if kubeconfig else [each for each in candidates if may_exist(each)]
    if files:
        return from_files(files, context, environment)
    if not context and not named and environment.get("KUBERNETES_SERVICE_HOST"):
        return from_account(account, environment)
    raise SpecError(
        "There is no kubeconfig.",
        why=f"Looked for {listed(tuple(map(str, candidates)))}.",
        remedy="Name the file that you use with kubectl in $KUBECONFIG.",
    )


def may_exist(path: Path) -> bool:
    try:
        return path.exists()
    except OSError:
        return True  # reading it gives the cause


def from_account(account: Path, environment: Mapping[str, str]) -> KubeAccess:
    if not (account / "token").exists():
        raise SpecError(
            "There is no kubeconfig, and this pod has no token of a service account.",
            remedy="Set `automountServiceAccountToken: true` in the pod, or set $KUBECONFIG.",
        )
    host = environment["KUBERNETES_SERVICE_HOST"]
    port = environment.get("KUBERNETES_SERVICE_PORT", "443")
    server = f"https://{f'[{host}]' if ':' in host else host}:{port}"
    return KubeAccess(
        server,
        "the service account of this pod",
        namespace=read_text(account / "namespace", SECRET).strip(),
        inside=True,
        ca=read_pem(account / "ca.crt"),
        proxy=proxy_for(server, environment),
        token_file=account / "token",
    )


def first_document(text: str) -> Any:
    """Read YAML or JSON as kubectl does, which takes tabs between words."""
    try:
        return next(yaml.safe_load_all(text), None)
    except yaml.scanner.ScannerError:
        return next(yaml.safe_load_all(text.replace("\t", " ")), None)


def read_config(file: Path) -> ConfigEntry:
    try:
        document = first_document(read_text(file, KUBECONFIG))
    except yaml.MarkedYAMLError as error:  # its own text quotes the line, which may have a token
        place = f"Line {error.problem_mark.line + 1}: " if error.problem_mark else ""
        raise SpecError(f"{file} is not valid YAML.", why=f"{place}{error.problem}.") from None
    except yaml.YAMLError, RecursionError, ValueError:
        raise SpecError(f"{file} is not valid YAML.") from None
    if not isinstance(document, dict | None) or (document or {}).get("kind", "Config") != "Config":
        raise SpecError(
            f"{file} is not a kubeconfig.", why="It must have `clusters`, `contexts` and `users`."
        )
    return ConfigEntry(file, "kubeconfig", document or {})


def from_files(files: Sequence[Path], context: str, environment: Mapping[str, str]) -> KubeAccess:
    """The first file that has an entry, or a current context, decides on it."""
    entries: dict[tuple[str, str], ConfigEntry] = {}
    for config in map(read_config, files):
        context = context or config.text("current-context")
        for section in SECTIONS:
            for values in config.items(f"{section}s", dict):
                name = str(values.get("name", ""))
                entry = ConfigEntry(config.file, f"{section} {name}", values).part(section)
                entries.setdefault((section, name), entry)
    where = listed(tuple(map(str, files)))
    if ("context", context) not in entries:
        known = sorted(name for kind, name in entries if kind == "context")
        what = f"There is no context {context}" if context else "No current context is set"
        raise SpecError(
            f"{what} in {where}.",
            why=f"Its contexts: {', '.join(known[:20]) or 'none'}.",
            remedy="Name one: as `hosts.kubernetes.context` in a cluster file, with --context beside --pods, "
            "or as etcdcluster/NAMESPACE/NAME@CONTEXT.",
        )
    chosen = entries["context", context]
    cluster = entries.get(("cluster", chosen.text("cluster")))
    if cluster is None:
        raise chosen.wrong(f"Its cluster `{chosen.text('cluster')}` is not in {where}.")
    server = server_of(cluster)
    anonymous = ConfigEntry(chosen.file, "user", {})
    user = entries.get(("user", chosen.text("user")), anonymous)
    login = user if server.lower().startswith("https:") else anonymous
    return KubeAccess(
        server,
        f"the context {context} of {chosen.file}",
        context,
        chosen.text("namespace") or "default",
        ca=cluster.pem("certificate-authority"),
        verifies=cluster.values.get("insecure-skip-tls-verify") is not True,
        server_name=cluster.text("tls-server-name"),
        proxy=cluster.text("proxy-url") or proxy_for(server, environment),
        credentials=credentials_of(login),
        token_file=login.path("tokenFile"),
        program=program_of(login, cluster),
        headers=impersonation_of(user),
        file=chosen.file,
    )


def server_of(cluster: ConfigEntry) -> str:
    server = cluster.text("server").rstrip("/")
    if "://" not in server:
        has_tls = server.endswith("443") or ":" not in server or any(map(cluster.values.get, TLS))
        server = f"{'https' if has_tls else 'http'}://{server}"
    try:
        parts = urlsplit(server)
        is_url = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_url = False
    if not is_url or not server.isprintable() or " " in server:
        raise cluster.wrong("`server` must be a URL, such as https://10.0.0.1:6443.")
    return server


def credentials_of(user: ConfigEntry) -> KubeCredentials:
    certificate, key = user.pem("client-certificate"), user.pem("client-key", is_key=True)
    if bool(certificate) != bool(key):
        raise user.wrong("It needs both `client-certificate` and `client-key`.")
    provider = user.part("auth-provider")
    token = user.text("token") or provider.part("config").text("id-token")
    if provider.values and not token and not user.values.get("exec"):
        raise user.wrong(
            f"The auth-provider {provider.text('name')} is not supported. Use its exec plugin."
        )
    if not (token.isascii() and token.isprintable()):
        raise user.wrong("Its token has a line break, or a character that is not ASCII.")
    if token:
        return KubeCredentials(f"Bearer {token}", certificate, key)
    if user.text("username"):
        pair = f"{user.text('username')}:{user.text('password')}".encode()
        return KubeCredentials(f"Basic {base64.b64encode(pair).decode()}", certificate, key)
    return KubeCredentials("", certificate, key)


def program_of(user: ConfigEntry, cluster: ConfigEntry) -> LoginProgram | None:
    plugin = user.part("exec")
    if not plugin.values or any(map(user.text, BEFORE_EXEC)):
        return None
    command = plugin.text("command")
    if not command:
        raise user.wrong("`exec` has no `command`.")
    spec: dict[str, Any] = {}
    if plugin.values.get("provideClusterInfo") is True:
        extensions = {x.get("name"): x.get("extension") for x in cluster.items("extensions", dict)}
        spec["cluster"] = {
            "server": cluster.text("server"),
            "tls-server-name": cluster.text("tls-server-name"),
            "certificate-authority-data": base64.b64encode(
                cluster.pem("certificate-authority")
            ).decode(),
            "config": extensions.get("client.authentication.k8s.io/exec"),
        }
    program = str((user.file.parent / command).absolute()) if os.sep in command else command
    return LoginProgram(
        (program, *map(str, plugin.items("args"))),
        {str(x.get("name")): str(x.get("value", "")) for x in plugin.items("env", dict)},
        {"apiVersion": plugin.text("apiVersion"), "kind": "ExecCredential", "spec": spec},
        may_ask=plugin.text("interactiveMode") != "Never",
        install_hint=plugin.text("installHint"),
    )


def impersonation_of(user: ConfigEntry) -> tuple[tuple[str, str], ...]:
    headers = [("Impersonate-User", user.text("as")), ("Impersonate-Uid", user.text("as-uid"))]
    headers += [("Impersonate-Group", str(each)) for each in user.items("as-groups")]
    extra = user.part("as-user-extra")
    for key in extra.values:
        headers += [(f"Impersonate-Extra-{quote(str(key), '')}", str(x)) for x in extra.items(key)]
    return tuple(each for each in headers if each[1])


def proxy_for(server: str, environment: Mapping[str, str]) -> str:
    """By the rules of Go, which kubectl follows: $NO_PROXY may have networks, and the loopback
    address never goes through a proxy."""

    def variable(name: str) -> str:
        return environment.get(name.upper()) or environment.get(name, "")

    exceptions = ["localhost", "127.0.0.0/8", "::1", *variable("no_proxy").split(",")]
    return proxy_url(server, variable(f"{urlsplit(server).scheme}_proxy"), exceptions)
