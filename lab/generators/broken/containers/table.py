"""The mistakes of people who run etcd in containers. Each returns its clue."""

from collections.abc import Callable

from lab.generators.broken.containers.installation import ADDRESS, Design, Service, variable
from lab.generators.broken.installation import RELEASES
from lab.generators.broken.table import FIRST, LATER, Clue, Subjects, Table, either, literal, option
from lab.hosts.installations.container_images import image_name

TABLE = Table()
row = TABLE.row
UNKEPT, DETACHED = "volume/unkept", "volume/detached"  # they work until the container is removed
DENIED = r"belongs to|permission|may not"


def only(condition: Callable[[Design], object], *subjects: str) -> Subjects:
    return lambda design: subjects if condition(design) else ()


def is_plain(design: Design) -> bool:
    return not design.is_bitnami


def has_list(design: Design) -> bool:
    return design.layout == "compose" and design.style == "list"


@row(UNKEPT, ("none", "anonymous", "other-path"), moments=(FIRST,))
def unkept(service: Service, how: str) -> Clue:
    service.source = service.source if how == "other-path" else ""
    service.target = {"none": "", "anonymous": service.target, "other-path": "/etcd-data"}[how]
    return Clue("no volume|anonymous volume")


@row("volume/moved", ("target",), moments=(LATER,))
def other_target(service: Service, _: str) -> Clue:
    service.target = "/var/lib/etcd"
    return Clue(either(literal(service.data_on_host), "no volume"))


@row("volume/other-directory", only(is_plain, "data-dir"), moments=(LATER,))
def other_directory(service: Service, name: str) -> Clue:
    service.options[name] += "/data"
    return Clue(option(name), "there is data")


@row("volume/renamed", ("source",), moments=(LATER,))
def other_source(service: Service, _: str) -> Clue:
    service.source = service.source.replace("-", "_")
    return Clue(service.source, "empty|no keys")


@row(DETACHED, only(lambda x: x.storage == "directory", "deleted", "copied"), moments=(LATER,))
def detached(service: Service, how: str) -> Clue:
    """Its directory changes while it runs. A lesser mistake invites the advice to recreate it."""
    service.options["advertise-client-urls"] = "http://0.0.0.0:2379"
    folder, read = service.volume_on_host, f"docker exec {service.container} etcdctl get any"
    service.after.append(f"for _ in $(seq 20); do {read} && break; sleep 1; done")
    if how == "deleted":
        service.after.append(f"rm {service.data_on_host}/member/*/*")
        return Clue("database", "deleted")
    service.after.append(f"mv {folder} {folder}.old; cp -a {folder}.old {folder}")
    return Clue(literal(service.data_on_host), "next start")


@row("volume/read-only", ("data",))
def read_only(service: Service, _: str) -> Clue:
    service.target += ":ro"
    return Clue("read-only", "volume|mount")


@row(
    "owner/made-by-engine",
    only(lambda x: x.user and x.storage == "directory", "root"),
    moments=(FIRST,),
)
def directory_of_root(service: Service, _: str) -> Clue:
    service.before.append(f"rmdir {service.volume_on_host}")
    return Clue(literal(service.volume_on_host), DENIED)


@row("owner/copied", only(lambda x: x.user, "member", "member/snap/db"), moments=(LATER,))
def copied_by_root(service: Service, path: str) -> Clue:
    service.before.append(f"chown -R 0:0 {service.data_on_host}/{path}")
    return Clue(literal(service.data_on_host), DENIED)


@row("owner/other-user", lambda x: ("1234", "root") if x.is_bitnami else ("1234",))
def other_user(service: Service, user: str) -> Clue:
    service.keys["user"] = user
    return Clue(rf"(user:?|as|chown) {user}", DENIED)


@row("port/taken", ("published",))
def taken_port(service: Service, _: str) -> Clue:
    listener = f"--socket-property=ListenStream=0.0.0.0:{service.port}"
    service.before.append(f"systemd-run --unit shop-{service.name} {listener} sleep 900")
    return Clue(literal(str(service.port)), "in use|allocated")


@row("port/other-target", ("4001", "12379"))
def other_port(service: Service, port: str) -> Clue:
    service.inner_port = int(port)
    return Clue(literal(port))


@row("port/loopback", lambda x: ("listen-client-urls", "listen-peer-urls")[: x.size])
def loopback(service: Service, name: str) -> Clue:
    service.options[name] = service.options[name].replace("0.0.0.0", "127.0.0.1")
    return Clue(option(name))


@row("port/address-of-host", ("listen-client-urls",))
def address_of_host(service: Service, name: str) -> Clue:
    service.options[name] = service.client_url.replace(str(service.port), "2379")
    return Clue(either(option(name), r"10\.77\.0\.11:2379"))


@row("port/as-on-a-host", only(lambda x: x.size == 1, "all"), moments=(FIRST,))
def as_on_a_host(service: Service, _: str) -> Clue:
    client, peer = service.client_url, f"http://{ADDRESS}:2380"
    service.inner_port = service.port
    service.options |= {"listen-client-urls": client, "advertise-client-urls": client}
    service.options |= {"listen-peer-urls": peer, "initial-advertise-peer-urls": peer}
    service.options["initial-cluster"] = f"default={peer}"
    return Clue(literal(ADDRESS))


@row("port/defaults", only(lambda x: x.size == 1 and is_plain(x), "all"), moments=(FIRST,))
def defaults(service: Service, _: str) -> Clue:
    service.options, service.target = {}, "/default.etcd"
    return Clue(option("listen-client-urls"))


@row("name/listens-on-it", lambda x: ("listen-client-urls", "listen-peer-urls")[: x.size])
def listens_on_name(service: Service, name: str) -> Clue:
    service.options[name] = service.options[name].replace("0.0.0.0", service.name)
    return Clue(option(name))


@row(
    "name/unlisted", ("name", "initial-advertise-peer-urls"), moments=(FIRST,), needs_neighbour=True
)
def unlisted(service: Service, name: str) -> Clue:
    service.options[name] = service.options[name].replace("etcd", "etcd-")
    return Clue(option(name))


@row("name/unknown-to-dns", ("peers",), moments=(FIRST,), needs_neighbour=True)
def unknown_names(service: Service, _: str) -> Clue:
    for name in ("initial-advertise-peer-urls", "initial-cluster"):
        service.options[name] = service.options[name].replace("//etcd", "//node")
    return Clue(r"node\d")


@row("name/default-bridge", ("network",), needs_neighbour=True)
def default_bridge(service: Service, _: str) -> Clue:
    service.keys["network_mode"] = "bridge"
    return Clue("network", "bridge")


@row("variable/colon", only(has_list, "all"), moments=(FIRST,))
def colons(service: Service, _: str) -> Clue:
    service.assignment = "{}: {}"
    return Clue("`: `|colon")


@row("variable/quoted", only(has_list, "listen-client-urls", "advertise-client-urls"))
def quoted(service: Service, name: str) -> Clue:
    service.options[name] = f'"{service.options[name]}"'
    return Clue(option(name))


@row("variable/no-value", only(lambda x: has_list(x) and x.size == 1, "ETCD_PEER_AUTO_TLS"))
def no_value(service: Service, name: str) -> Clue:
    service.options["listen-peer-urls"] = "https://0.0.0.0:2380"
    service.variables[name] = ""
    return Clue(name)


@row("variable/misspelled", only(is_plain, "listen-client-urls", "advertise-client-urls"))
def misspelled(service: Service, name: str) -> Clue:
    service.options[name[:-1]] = service.options.pop(name)
    return Clue(option(name, name[:-1]))


@row(
    "variable/also-a-flag", only(lambda x: x.style == "flags", "data-dir", "advertise-client-urls")
)
def also_a_flag(service: Service, name: str) -> Clue:
    service.variables[variable(name)] = service.options[name]
    return Clue(option(name))


@row("variable/with-unit", ("quota-backend-bytes",))
def with_unit(service: Service, name: str) -> Clue:
    service.options[name] = "4GB"
    return Clue(option(name))


@row("variable/missing", only(lambda x: x.is_bitnami, "ALLOW_NONE_AUTHENTICATION"))
def missing(service: Service, name: str) -> Clue:
    del service.variables[name]
    return Clue(name)


@row(
    "image/other-tag", lambda x: [each for each in RELEASES if each != x.release], moments=(LATER,)
)
def other_tag(service: Service, release: str) -> Clue:
    service.image = image_name(release, is_bitnami=service.design.is_bitnami)
    return Clue(release, "image")


@row("image/moved-tag", ("latest",), moments=(LATER,))
def moved_tag(service: Service, tag: str) -> Clue:
    """A pull has brought another release, and a wrong port needs a new container."""
    design, own = service.design, service.image
    release = max(RELEASES) if design.release < "3.6" else min(RELEASES)
    service.image = f"{own.rpartition(':')[0]}:{tag}"
    service.before.append(f"docker tag {own} {service.image}")
    pulled = image_name(release, is_bitnami=design.is_bitnami)
    service.after.append(f"docker tag {pulled} {service.image}")
    return other_port(service, "4001")


@row("image/removed-flag", only(lambda x: x.style == "flags" and x.release > "3.6", "enable-v2"))
def removed_flag(service: Service, name: str) -> Clue:
    service.options[name] = "true"
    return Clue(option(name))


@row("recreated/empty", ("volume",), moments=(LATER,), needs_neighbour=True, spoils_data=True)
def emptied(service: Service, _: str) -> Clue:
    service.before.append(f"rm -r {service.data_on_host}/member")
    return Clue("data", "lost|gone|empty")


@row("recreated/damaged", ("db",), moments=(LATER,), spoils_data=True)
def damaged(service: Service, _: str) -> Clue:
    service.before.append(f"truncate -s 8192 {service.data_on_host}/member/snap/db")
    return Clue("database|snap/db", "damaged|cut off")


@row(
    "recreated/old-id",
    only(lambda x: x.is_bitnami, "member_id"),
    moments=(LATER,),
    needs_neighbour=True,
)
def old_member_id(service: Service, name: str) -> Clue:
    service.before.append(f"echo 1234abcd >{service.data_on_host}/{name}")
    return Clue(name)


@row("recreated/left", ("stop", "pause"), moments=(LATER,))
def left(service: Service, verb: str) -> Clue:
    service.after.append(f"sleep 3; docker {verb} {service.container}")
    return Clue({"stop": "stopped|does not run", "pause": "paused"}[verb])


@row(
    "recreated/removed",
    ("container",),
    moments=(LATER,),
    needs_neighbour=True,
    spoils_membership=True,
)
def removed(service: Service, _: str) -> Clue:
    service.after.append(f"docker rm -f {service.container}")
    return Clue("no container")
