"""confd's command line, environment and confd.toml, made into one Settings.

The documents of confd say that flags beat the file; the program does it the other way round. Here
flags win, unless `compat` asks for the program's way.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import Struct
from msgspec.structs import asdict

from etcdpilot.features.confd.confd_log import LEVELS
from etcdpilot.files.misplaced_secrets import require_path
from etcdpilot.files.user_files import parse_toml
from etcdpilot.model.errors import Problem, SpecError
from etcdpilot.model.inputs import CONFD_TOML

# What Go's strconv.ParseBool accepts.
TRUE, FALSE = ("1", "t", "T", "TRUE", "true", "True"), ("0", "f", "F", "FALSE", "false", "False")


# confd's words: what a template resource asks for, and how the whole program is set.


class Resource(Struct, frozen=True):
    """One `[template]` table. Times are seconds, 0 for none; `mode` is None to keep what the file
    has.

    `paths` are the keys in etcd with the prefix in front, clean; `prefix` is what templates do not
    see.
    """

    src: str
    dest: str
    prefix: str
    paths: tuple[str, ...]
    mode: int | None = None
    uid: int | None = None
    gid: int | None = None
    owner: str = ""
    group: str = ""
    check_cmd: str = ""
    reload_cmd: str = ""
    check_timeout: float = 60.0
    reload_timeout: float = 60.0
    debounce: float = 0.0
    min_reload_interval: float = 0.0


class ConfdSettings(Struct, frozen=True):
    """confd.toml and the command line together. `compat`: be wrong exactly where confd is wrong."""

    nodes: tuple[str, ...] = ()
    confdir: str = "/etc/confd"
    backend: str = "etcdv3"
    interval: float = 600.0
    prefix: str = ""
    onetime: bool = False
    watch: bool = False
    noop: bool = False
    sync_only: bool = False
    keep_stage_file: bool = False
    log_level: str = "info"
    scheme: str = ""  # http, or https if there is a password
    srv_domain: str = ""
    srv_record: str = ""
    client_cert: str = ""
    client_key: str = ""
    client_cakeys: str = ""
    client_insecure: bool = False
    basic_auth: bool = False
    username: str = ""
    password: str = ""
    compat: bool = False


class CommandLine(Struct, frozen=True):
    """What the flags set, by the names of Settings; `wants` is what to do instead of running: "",
    version or help."""

    given: Mapping[str, Any]
    config_file: str = "/etc/confd/confd.toml"
    wants: str = ""


_DEFAULTS = asdict(ConfdSettings())
_SWITCHES = {"version"} | {
    name.replace("_", "-")
    for name, usual in _DEFAULTS.items()
    if usual is False and name != "compat"
}
_TYPE_NAMES = {list: "a list of texts", int: "a whole number", bool: "true or false", str: "text"}
# These flags are accepted, and mean nothing here.
_OF_OTHER_BACKENDS = frozenset(
    [
        "auth-token",
        "auth-type",
        "table",
        "filter",
        "separator",
        "app-id",
        "user-id",
        "role-id",
        "secret-id",
        "path",
        "secret-credentials",
    ]
)
_ENVIRONMENT = {
    "CONFD_CLIENT_CERT": "client_cert",
    "CONFD_CLIENT_KEY": "client_key",
    "CONFD_CLIENT_CAKEYS": "client_cakeys",
}
_FILE_KEYS = {
    "backend", "nodes", "confdir", "interval", "prefix", "scheme", "noop", "watch", "log-level", "sync-only", "srv_domain",
    "srv_record", "client_cakeys", "client_cert", "client_key", "client_insecure", "basic_auth", "username", "password",
    "compat", "keep-stage-file",
}  # fmt: skip

_MEANINGS = {
    "backend": "etcdv3 (default) or etcd; both use etcd's v3 API here",
    "basic-auth": "log in with -username and -password",
    "client-ca-keys": "file with the CA certificate that signed the servers' certificates",
    "client-cert": "file with the client certificate",
    "client-insecure": "ignored: certificates are always verified",
    "client-key": "file with the key of -client-cert",
    "compat": "with the value `confd`: behave like confd even where confd is known to be wrong; see the guide",
    "confdir": "folder with conf.d and templates (default /etc/confd)",
    "config-file": "settings file (default /etc/confd/confd.toml); flags override it",
    "file": "ignored: it belongs to another backend of confd",
    "interval": "seconds between two runs (default 600)",
    "keep-stage-file": "keep the temporary file that is written before the target",
    "log-level": "panic, fatal, error, warn, info (default) or debug",
    "node": "URL of an etcd member; repeat it for several",
    "noop": "show what would change and write nothing",
    "onetime": "run once and exit",
    "password": "password of -username",
    "prefix": "prefix of all keys, in place of the prefix that a resource names",
    "scheme": "http or https, for nodes without a scheme (default http; https with a password)",
    "srv-domain": "find the members by the SRV records of this domain",
    "srv-record": "find the members by this SRV record",
    "sync-only": "write files, but run neither check_cmd nor reload_cmd",
    "username": "etcd user, with -basic-auth",
    "version": "print the version and exit",
    "watch": "run whenever a key changes",
}
USAGE = "Usage of confd:\n" + "".join(
    f"  -{name}{'' if name in _SWITCHES else ' value'}\n        {_MEANINGS[name]}\n"
    for name in sorted(_MEANINGS)
)


class UsageError(SpecError):
    """The command line is wrong: exit code 2, with confd's words."""


def read_flags(arguments: Sequence[str]) -> CommandLine:
    """Go's flags: one dash or two, `-name value` or `-name=value`, switches alone. Raises
    UsageError."""
    given: dict[str, Any] = {}
    waiting = list(arguments)
    while waiting and waiting[0].startswith("-") and waiting[0] != "-":
        word = waiting.pop(0)
        if word == "--":
            break
        name, has_value, value = word[2 if word.startswith("--") else 1 :].partition("=")
        if name in ("h", "help"):
            return CommandLine(given, wants="help")
        _set(given, name, value if has_value else None, waiting)
    config_file = given.pop("config_file", "/etc/confd/confd.toml")
    wants = "version" if given.pop("version", False) else ""
    return CommandLine(given, config_file, wants)


def _set(given: dict[str, Any], name: str, value: str | None, waiting: list[str]) -> None:
    setting = "client_cakeys" if name == "client-ca-keys" else name.replace("-", "_")
    if name in _SWITCHES:
        given[setting] = _switch(name, value)
        return
    if name not in _MEANINGS and name not in _OF_OTHER_BACKENDS:
        raise UsageError(f"flag provided but not defined: -{name}\n{USAGE}")
    if value is None:
        if not waiting:
            raise UsageError(f"flag needs an argument: -{name}\n{USAGE}")
        value = waiting.pop(0)
    if name == "node":
        given["nodes"] = (*given.get("nodes", ()), value)
    elif name == "interval":
        if not value.isdecimal():
            raise UsageError(f'invalid value "{value}" for flag -{name}: parse error\n{USAGE}')
        given["interval"] = float(value)
    elif name in _MEANINGS and name != "file":
        given[setting] = value


def _switch(name: str, value: str | None) -> bool:
    if value is None or value in TRUE:
        return True
    if value in FALSE:
        return False
    raise UsageError(f'invalid boolean value "{value}" for -{name}: parse error\n{USAGE}')


def read_settings(
    line: CommandLine, file_text: str | None, environment: Mapping[str, str]
) -> ConfdSettings:
    """All three together; `file_text` is None where there is no confd.toml. Raises SpecError with
    all problems."""
    from_file = _from_file(file_text, line.config_file) if file_text is not None else {}
    from_environment = {
        name: environment[key] for key, name in _ENVIRONMENT.items() if environment.get(key)
    }
    compat = "confd" in (line.given.get("compat"), from_file.get("compat"))
    weaker, stronger = (line.given, from_file) if compat else (from_file, line.given)
    values: dict[str, Any] = {**from_environment, **weaker, **stronger}
    for name in ("confdir", *_ENVIRONMENT.values()):
        require_path(values.get(name, ""), name)
    values["compat"] = compat
    if "log_level" in values:  # as logrus reads it
        level = values["log_level"].lower()
        values["log_level"] = {"warning": "warn", "trace": "debug"}.get(level, level)
    settings = ConfdSettings(**values)
    if settings.log_level not in LEVELS:
        raise SpecError(f'not a valid level: "{settings.log_level}"')
    if settings.backend not in ("etcdv3", "etcd"):
        raise SpecError(
            "Invalid backend",
            why=f"The backend {settings.backend!r} is not supported.",
            remedy="Use -backend etcdv3.",
        )
    return settings


def _from_file(text: str, file: str) -> dict[str, Any]:
    document = parse_toml(text, file, CONFD_TOML)
    known = {key.replace("-", "_"): value for key, value in document.items() if key in _FILE_KEYS}
    problems = []
    for key, value in known.items():
        sort = {"nodes": list, "interval": int, "compat": str}.get(key, type(_DEFAULTS[key]))
        if type(value) is not sort:
            problems.append(Problem(file, 0, 0, key, f"must be {_TYPE_NAMES[sort]}, not {value!r}"))
    if problems:
        raise SpecError(f"{file} cannot be used.", problems=tuple(problems))
    if "nodes" in known:
        known["nodes"] = tuple(known["nodes"])
    if "interval" in known:
        known["interval"] = float(known["interval"])
    return known
