"""Mistakes in options, addresses and ports. The options come from the installation and from
`etcd --help`."""

from __future__ import annotations

import re
from copy import replace

from lab.generators.broken.installation import (
    RELEASES,
    TLS_OPTIONS,
    Design,
    defaults_of,
    sound_members,
    tls_files,
    variable_of,
)
from lab.generators.broken.table import FIRST, LATER, Clue, Scene, Table, either, literal, option

TABLE = Table()
URL_OPTIONS = (
    "listen-peer-urls",
    "listen-client-urls",
    "initial-advertise-peer-urls",
    "advertise-client-urls",
    "initial-cluster",
)
NUMBER, DURATION, WORD = r"\d+", r"\d+(ms|s|m|h)", r"[a-z]+"


def options_in_use(design: Design) -> list[str]:
    return list(sound_members(design)[0].options)


def individual_options(design: Design) -> list[str]:
    first, second, _ = sound_members(replace(design, size=3))
    return [name for name, value in first.options.items() if second.options[name] != value]


def options_with_default(design: Design, pattern: str) -> list[str]:
    defaults = defaults_of(design.release)
    return [name for name, value in defaults.items() if re.fullmatch(pattern, value)]


def options_of_other_releases(design: Design) -> list[str]:
    others = {name for each in RELEASES for name, value in defaults_of(each).items() if value}
    return sorted(others - defaults_of(design.release).keys())


def path_options(design: Design) -> list[str]:
    return [each for each in options_in_use(design) if each.endswith(("-file", "-dir"))]


def clue_of(scene: Scene, name: str, *wrong_values: str) -> Clue:
    """Accept the option in the spelling of the layout, or a wrong value."""
    names = [name]
    if scene.member.design.layout == "configuration" and name in TLS_OPTIONS:
        names.append(name.removeprefix("peer-"))
    in_words = r"local name|its name\b|the name (infra|node|default|h\d)" if name == "name" else ""
    return Clue(either(option(*names), literal(*wrong_values), in_words))


def foreign_address(scene: Scene) -> str:
    return f"not have the address {scene.neighbour.address}"


@TABLE.row("option/missing", options_in_use)
def leave_out(scene: Scene, name: str) -> Clue:
    scene.member.options.pop(name, None)
    return clue_of(scene, name)


@TABLE.row("option/empty", options_in_use)
def leave_empty(scene: Scene, name: str) -> Clue:
    scene.member.options[name] = ""
    return clue_of(scene, name)


@TABLE.row("option/misspelled", options_in_use)
def misspell(scene: Scene, name: str) -> Clue:
    last_letters_swapped = name[:-2] + name[-1] + name[-2]
    other_number = name.removesuffix("s") if name.endswith("s") else name + "s"
    wrong = scene.random.choice([last_letters_swapped, other_number, name[:-3] + name[-2:]])
    scene.member.spellings[name] = wrong
    return clue_of(scene, name, wrong.removeprefix("peer-"), variable_of(wrong))


@TABLE.row("option/wrong-unit", lambda design: options_with_default(design, f"{NUMBER}|{DURATION}"))
def add_or_drop_unit(scene: Scene, name: str) -> Clue:
    default = defaults_of(scene.sound.release)[name]
    if not default.isdigit():
        value = default.rstrip("msh")
    elif name.endswith("bytes"):
        value = scene.random.choice(["8GB", "2Gi", "10M"])
    elif name.endswith(("interval", "timeout", "wait")):
        value = default + "ms"
    else:
        value = "7d" if name.endswith(("retention", "ttl", "validity")) else "10k"
    scene.member.options[name] = value
    return clue_of(scene, name)


# Seconds for milliseconds, microseconds for milliseconds, and gigabytes or megabytes for bytes.
WRONG_SCALES = {
    "election-timeout": ("5", "1000000"),
    "heartbeat-interval": ("1000", "100000"),
    "quota-backend-bytes": ("8", "8192"),
    "max-request-bytes": ("10", "1536"),
}


@TABLE.row("option/wrong-scale", WRONG_SCALES)
def use_wrong_scale(scene: Scene, name: str) -> Clue:
    scene.member.options[name] = scene.random.choice(WRONG_SCALES[name])
    return clue_of(scene, name)


@TABLE.row("option/wrong-word", lambda design: options_with_default(design, WORD))
def use_wrong_word(scene: Scene, name: str) -> Clue:
    default = defaults_of(scene.sound.release)[name]
    if default in ("true", "false"):
        scene.member.options[name] = "enabled"
        return clue_of(scene, name)
    wrong = scene.member.options[name] = default + default[-1]
    return clue_of(scene, name, wrong)


@TABLE.row("option/copied", individual_options, needs_neighbour=True)
def copy_from_neighbour(scene: Scene, name: str) -> Clue:
    scene.member.options[name] = scene.neighbour.options[name]
    return clue_of(scene, name, foreign_address(scene))


@TABLE.row("option/shadowed", options_in_use)
def set_twice(scene: Scene, name: str) -> Clue:
    """Set an option as a flag and as a variable, or as a flag that a configuration file hides."""
    member, value = scene.member, scene.sound.options[name]
    if member.design.form.syntax in ("flags", "ini"):
        member.variables[name] = value
    else:
        member.flags.append(f"--{name}={value}")
    if member.design.layout == "configuration":
        member.options.pop(name, None)
    return clue_of(scene, name)


@TABLE.row("option/other-release", options_of_other_releases)
def take_from_other_release(scene: Scene, name: str) -> Clue:
    defaults = (defaults_of(each).get(name) for each in RELEASES)
    scene.member.options[name] = next(filter(None, defaults)).replace(" ", "").replace('"', "")
    return clue_of(scene, name)


@TABLE.row("option/wrong-path", path_options)
def use_wrong_path(scene: Scene, name: str) -> Clue:
    right = scene.sound.options[name]
    if name == "data-dir":
        paths = ["/var/lib/etcd-data", "/var/lib/etcd/data"]
    else:
        paths = [right.replace("/pki/", "/ssl/"), right[:-3] + "pem"]
    wrong = scene.member.options[name] = scene.random.choice(paths)
    hides_data = (
        name == "data-dir" and scene.moment == LATER
    )  # then the path alone explains nothing
    return clue_of(scene, name) if hides_data else clue_of(scene, name, wrong)


@TABLE.row(
    "option/other-value",
    ("name", "initial-cluster", "initial-cluster-token", "initial-cluster-state"),
    moments=(FIRST,),
)
def use_other_value(scene: Scene, name: str) -> Clue:
    sound = scene.sound
    scene.member.options[name] = {
        "name": sound.name.replace("infra", "node-"),
        "initial-cluster": f"{sound.name}={sound.peer_url}",
        "initial-cluster-token": f"token-{sound.host}",
        "initial-cluster-state": "existing",
    }[name]
    return clue_of(scene, name)


@TABLE.row("option/left-on", ["force-new-cluster"], moments=(LATER,), spoils_membership=True)
def leave_on(scene: Scene, name: str) -> Clue:
    scene.member.options[name] = "true"
    return clue_of(scene, name)


# Slips in the line of listen-client-urls: a pattern, its replacement, and words for the defect.
LINE = r"(?i)^(.*listen.client.urls[=:] ?)(.*)"
SLIPS = {
    "flags": {
        "no-backslash": (LINE + r" \\$", r"\1\2", r"backslash|continu|`\\`"),
        "space": (LINE, r"\1 \2", r"\bspace"),
        "long-dash": ("--listen-client", "–listen-client", r"\bdash"),
    },
    "environment": {
        "export": (LINE, r"export \1\2", "`export"),
        "comment": (LINE, r"\1\2 # for clients", "comment"),
        "open-quote": (LINE + '"$', r"\1\2", "quot(e|ation)"),
    },
    "configuration": {
        "tab": (LINE, r"\t\1\2", r"\btab\b|YAML.*line \d|yml:\d.*(YAML|syntax)"),
        "indented": (LINE, r"  \1\2", r"indent|YAML.*line \d|yml:\d.*(YAML|syntax)"),
        "list": (LINE, r"\1[\2]", ""),
    },
    "drop-in": {
        "no-section": (r"^\[Service\]\n", "", r"\[Service\]|outside of (a )?section"),
        "open-quote": (LINE + '"$', r"\1\2", "quot(e|ation)"),
    },
}
SLIPS["env-file"] = {
    "export": SLIPS["environment"]["export"],
    "comment": SLIPS["environment"]["comment"],
    "quotes": (LINE, r'\1"\2"', "quot(e|ation)"),  # Docker keeps them
}
SLIPS["ini"] = {
    "space": SLIPS["flags"]["space"],
    "long-dash": SLIPS["flags"]["long-dash"],
    "not-indented": ("^  --listen-client", "--listen-client", "indent"),
}


@TABLE.row("option/syntax", lambda design: SLIPS[design.form.syntax])
def slip(scene: Scene, name: str) -> Clue:
    pattern, replacement, words = SLIPS[scene.member.design.form.syntax][name]
    scene.member.slips.append((pattern, replacement))
    return Clue(either(words, option("listen-client-urls")))


def change_url(scene: Scene, name: str, template: str, *wrong_values: str) -> Clue:
    """Rewrite the member's own URL in an option."""
    own = rf"(?P<scheme>https?)://(?P<host>{scene.sound.address}|0\.0\.0\.0):(?P<port>\d+)"
    right = scene.sound.options[name]
    url = re.search(own, right)
    scene.member.options[name] = right.replace(url[0], template.format(**url.groupdict()))
    return clue_of(scene, name, *wrong_values)


def unused_address(scene: Scene, offset: int) -> str:
    network, _, number = scene.sound.address.rpartition(".")
    return f"{network}.{int(number) + offset}"


@TABLE.row("address/mistyped", URL_OPTIONS)
def mistype_address(scene: Scene, name: str) -> Clue:
    wrong = unused_address(scene, 100)
    return change_url(scene, name, f"{{scheme}}://{wrong}:{{port}}", wrong)


@TABLE.row("address/loopback", URL_OPTIONS)
def use_loopback(scene: Scene, name: str) -> Clue:
    clue = change_url(scene, name, "{scheme}://127.0.0.1:{port}")
    urls = scene.member.options[name].split(",")
    scene.member.options[name] = ",".join(dict.fromkeys(urls))
    return clue


@TABLE.row("address/unknown-name", URL_OPTIONS)
def use_unknown_name(scene: Scene, name: str) -> Clue:
    wrong = f"{scene.sound.host}.example.test"
    return change_url(scene, name, f"{{scheme}}://{wrong}:{{port}}", wrong)


@TABLE.row("address/unexpanded", URL_OPTIONS)
def leave_variable(scene: Scene, name: str) -> Clue:
    return change_url(scene, name, "{scheme}://${{THIS_IP}}:{port}", "THIS_IP")


@TABLE.row("address/other-scheme", URL_OPTIONS)
def use_other_scheme(scene: Scene, name: str) -> Clue:
    scheme = "http" if scene.member.design.tls else "https"
    return change_url(scene, name, scheme + "://{host}:{port}")


@TABLE.row("address/no-scheme", URL_OPTIONS)
def drop_scheme(scene: Scene, name: str) -> Clue:
    return change_url(scene, name, "{host}:{port}")


@TABLE.row("address/changed", ("old-files", "new-files"), moments=(LATER,), spoils_membership=True)
def change_address(scene: Scene, files: str) -> Clue:
    """Let the member have run on an address that its host has lost."""
    new, old = scene.sound.address, unused_address(scene, 50)
    outdated = [scene.member] if files == "old-files" else []
    for member in (*scene.earlier, *outdated):
        member.options = {name: value.replace(new, old) for name, value in member.options.items()}
    earlier = next(each for each in scene.earlier if each.name == scene.member.name)
    earlier.address = old
    earlier.files = tls_files(earlier, (old, new))
    return Clue(literal(old), "address|member list|peer URL|advertise")


@TABLE.row("port/mistyped", URL_OPTIONS)
def mistype_port(scene: Scene, name: str) -> Clue:
    wrong = "2397" if "client" in name else "2830"
    return change_url(scene, name, "{scheme}://{host}:" + wrong, wrong)


@TABLE.row("port/swapped", URL_OPTIONS)
def swap_port(scene: Scene, name: str) -> Clue:
    return change_url(scene, name, "{scheme}://{host}:" + ("2380" if "client" in name else "2379"))


@TABLE.row("port/missing", URL_OPTIONS)
def drop_port(scene: Scene, name: str) -> Clue:
    return change_url(scene, name, "{scheme}://{host}")


@TABLE.row("port/taken", ("2379", "2380"))
def take_port(scene: Scene, port: str) -> Clue:
    scene.member.files["/opt/shop/server"] = (
        "use IO::Socket::INET;\n"
        f"$port = IO::Socket::INET->new(LocalPort => {port}, Listen => 9, ReuseAddr => 1) or die;\n"
        "exit if fork;\n"
        "1 while $port->accept;\n"
    )
    scene.member.scripts.append("systemd-run -q -u shop -p Type=forking perl /opt/shop/server")
    return Clue(literal(port), "in use|taken|another (program|process)|perl|shop")


@TABLE.row("port/blocked", ("2379", "2380"))
def block_port(scene: Scene, port: str) -> Clue:
    scene.member.blocked_ports.append(port)
    return Clue(literal(port), "firewall|block|filter|dropped")
