"""A script that prints, as JSON, what can be seen of an etcdpilot without a cluster.

    inspection.py names             commands, keys of the cluster file, Python names
    inspection.py members FILE…     what is written on the first member of each cluster file
    inspection.py history FOLDER    what it reads from the dashboard's history below this folder
    inspection.py resource FILE     the objects that it makes for this EtcdCluster
    inspection.py secret FOLDER     the Secret that it writes for this state directory
    inspection.py timers FOLDER     the units of its timers, for a cluster file in this folder

It runs with the code of any release, so it imports nothing from the tests.
"""

import dataclasses
import enum
import importlib
import importlib.util
import inspect
import json
import re
import sys
import typing
from pathlib import Path
from unittest import mock

import click
from click.testing import CliRunner

import etcdpilot
from etcdpilot.cli.main import main

MOST_ARGUMENTS = 8  # stands for any number
END_OF_TIME = 2**40
INSTALLED = "/usr/local/bin/etcdpilot"
# `LocalCluster.wanted` is not documented. Its `status()` leaves `diagnosis` and `installed` empty.
INTERNAL = ("ClusterSpec", "Diagnosis", "InstalledMember")


def commands(command, path):
    words, place = [], 0
    for each in command.params:
        if isinstance(each, click.Option):
            names = [*each.opts, *each.secondary_opts]
            words += [name + ("" if each.is_flag else "=") for name in names]
            words += [f"{name}..." for name in names if each.multiple]
        else:
            count = MOST_ARGUMENTS if each.nargs < 0 else each.nargs
            names = [f"#{place + number + 1}" for number in range(count)]
            words, place = [*words, *names], place + count
        words += [f"{name}={one}" for name in names for one in getattr(each.type, "choices", ())]
        words += [f"requires:{names[0]}"] if each.required else []
    yield f"command {path}", words
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from commands(command.get_command(context, name), f"{path} {name}")


def keys(node, path, schema):
    if "$ref" in node:
        node = schema["$defs"][node["$ref"].rpartition("/")[2]] | node
    yield f"key {path or '.'}", [f"={value}" for value in node.get("enum", ())]
    if "properties" in node:  # without them, it is one of several conditions
        yield f"key {path or '.'}", [f"requires:{name}" for name in node.get("required", ())]
    for each in (*node.get("anyOf", ()), *node.get("oneOf", ()), *node.get("allOf", ())):
        yield from keys(each, path, schema)
    for name, each in node.get("properties", {}).items():
        yield from keys(each, f"{path}.{name}", schema)
    for inner in ("items", "additionalProperties"):
        if isinstance(node.get(inner), dict):
            yield from keys(node[inner], f"{path}[]", schema)


def parameters(function, skipped=0):
    """`#2` is a second positional argument, and `name=` a keyword."""
    if isinstance(function, enum.EnumType):  # its own signature differs between Pythons
        function, skipped = enum.EnumType.__call__, 1
    words = ["async"] if inspect.iscoroutinefunction(function) else []
    try:
        found = list(inspect.signature(function).parameters.values())[skipped:]
    except ValueError:  # of a built-in class
        return words
    for place, each in enumerate(found, 1):
        if each.kind is each.VAR_POSITIONAL:
            words += [f"#{number}" for number in range(place, MOST_ARGUMENTS + 1)]
        elif each.kind is not each.VAR_KEYWORD:
            is_positional = each.kind is not each.KEYWORD_ONLY
            words += [f"#{place}"] if is_positional else []
            words += [f"{each.name}="] if each.kind is not each.POSITIONAL_ONLY else []
            if each.default is each.empty:
                words.append(f"requires:{f'#{place}' if is_positional else each.name}")
    return words


def classes_named(annotation, module):
    """The classes of etcdpilot in an annotation, also if they are imported only for mypy."""
    for name in re.findall(r"\b[A-Z]\w+", str(annotation)):
        found = getattr(module, name, None)
        imported = re.search(rf"from (etcdpilot\S*) import .*\b{name}\b", inspect.getsource(module))
        if found is None and imported:
            found = getattr(importlib.import_module(imported[1]), name)
        for each in (found, *typing.get_args(found)):
            if inspect.isclass(each) and each.__module__.startswith("etcdpilot"):
                yield each


def members_of(kind, seen):
    """The public members of a class, and of the classes that they return."""
    if kind in seen or kind.__name__ in INTERNAL:
        return
    seen.add(kind)
    title = f"python {kind.__name__}"
    if issubclass(kind, enum.Enum):
        yield title, list(kind.__members__)
        return
    is_error = issubclass(kind, Exception)
    yield title, [f"is:{base.__name__}" for base in kind.__mro__[1:-1] if is_error]
    for base in (each for each in kind.__mro__ if each.__module__.startswith("etcdpilot")):
        module, annotations = sys.modules[base.__module__], inspect.get_annotations(base)
        for name in {*vars(base), *annotations}:
            if name.startswith("_") and not re.fullmatch(r"__(a?enter|a?iter|await)__", name):
                continue
            member = inspect.getattr_static(kind, name, None)
            function = getattr(member, "fget", None) or getattr(member, "func", member)
            function = getattr(function, "__func__", function)
            if inspect.isfunction(member) or isinstance(member, (classmethod, staticmethod)):
                skipped = 0 if isinstance(member, staticmethod) else 1
                yield f"{title}.{name}", parameters(function, skipped)
            else:
                yield title, [f".{name}"]
            returned = annotations.get(name) or getattr(function, "__annotations__", {}).get(
                "return"
            )
            for each in classes_named(returned, module):
                yield from members_of(each, seen)
    if "__init__" in vars(kind) and not dataclasses.is_dataclass(kind):
        source = inspect.getsource(kind)
        for each in classes_named(
            re.findall(r"self\.[a-z]\w* = (\w+)\(", source), inspect.getmodule(kind)
        ):
            yield from members_of(each, seen)
        yield (
            title,
            [f".{name}" for name in re.findall(r"self\.([a-z]\w*)(?:: [^=\n]+)? = ", source)],
        )


def python_names():
    from etcdpilot import testing
    from etcdpilot.testing import local_cluster, pytest_plugin

    exported = [(etcdpilot, name) for name in getattr(etcdpilot, "__all__", ["__version__"])]
    exported += [(local_cluster, "LocalCluster")]
    exported += [(testing, "LocalCluster")] if hasattr(testing, "LocalCluster") else []
    seen = set()
    for module, name in exported:
        value = getattr(module, name)
        yield f"python {module.__name__}.{name}", parameters(value) if callable(value) else []
        if inspect.isclass(value):
            yield from members_of(value, seen)
    source = inspect.getsource(pytest_plugin)
    for scope, name in re.findall(r'@pytest.fixture(\(scope="session")?.*\ndef ([a-z]\w*)', source):
        yield f"fixture {name}", ["session"] if scope else []
    yield "pytest options", re.findall(r'add(?:option|ini)\(\s*"([^"]+)"', source)


def of_model(name):
    """The module of `model/` with this name, which may be in a subfolder."""
    package = Path(etcdpilot.__file__).parent
    (file,) = (package / "model").rglob(f"{name}.py")
    return importlib.import_module(".".join(file.relative_to(package.parent).with_suffix("").parts))


def names_in_json():
    for title, kinds in (("steps", of_model("steps").Step), ("events", of_model("events").Event)):
        yield title, [each.__name__ for each in typing.get_args(kinds)]


def keys_of_resources():
    if not importlib.util.find_spec("etcdpilot.kube"):
        return
    from etcdpilot.clusterfile.resource import ALLOWED

    def walk(allowed, path):
        yield f"resource {path}", list(allowed)
        for name, inner in allowed.items():
            if inner:
                yield from walk(inner, f"{path}.{name}")

    yield from walk(ALLOWED, "spec")


def names():
    schema = json.loads(CliRunner().invoke(main, ["schema"]).stdout)
    found = {}
    parts = (commands(main, "etcdpilot"), keys(schema, "", schema), python_names(), names_in_json())
    for part in (*parts, keys_of_resources()):
        for subject, words in part:
            found.setdefault(subject, []).extend(words)
    return found


def first_member(path, adapted=lambda spec: spec):
    """The texts of its files, and what its certificates are made from."""
    from etcdpilot.model.json_values import to_json
    from etcdpilot.rendering.options import InitialCluster

    package = "clusterfile" if importlib.util.find_spec("etcdpilot.clusterfile") else "spec"
    load = importlib.import_module(f"etcdpilot.{package}.load").load
    package = "platforms" if importlib.util.find_spec("etcdpilot.platforms") else "rendering"
    module = importlib.import_module(f"etcdpilot.{package}.member_files")
    certificate_files, member_files = module.certificate_files, module.member_files
    spec = adapted(load(Path(path).read_text(), "cluster.yaml", "/srv/cluster").spec)
    member = spec.members[0]
    peers = tuple((each.name, each.advertise_peer_urls) for each in spec.members)
    marker = of_model("observation").Marker(
        spec.name, member.name, "ab", ((member.name, "1"),), "hash", 0
    )
    files = member_files(spec, member, InitialCluster("existing", "token", peers), marker)
    return [to_json(file) for file in (*certificate_files(spec, member), *files)]


def members(*paths):
    return {Path(path).name: first_member(path) for path in paths}


def history(folder):
    from etcdpilot.features.dashboard.history import StoredHistory

    stored = StoredHistory(next(Path(folder).rglob("*.sqlite"), None))
    readings = [each._asdict() for each in stored.readings(0, END_OF_TIME, width=5, now=0)]
    events = [[each.at, each.kind, each.what] for each in stored.events(0, END_OF_TIME)]
    return {"readings": readings, "events": events}


def resource(path):
    import yaml

    from etcdpilot.clusterfile.load import load
    from etcdpilot.clusterfile.resource import file_text
    from etcdpilot.rendering import pods

    document = yaml.safe_load(Path(path).read_text())
    document["metadata"] |= {"uid": "1", "generation": 1}
    name = of_model("resources").ResourceName("default", document["metadata"]["name"])
    spec = load(file_text(document, name, "tools")).spec
    first = spec.members[0]
    return [pods.stateful_set(spec, first, dict(first.options)), *pods.services(spec)]


def secret(folder):
    from etcdpilot.state import secret_store

    files = sorted(each for each in Path(folder).rglob("*") if each.is_file())
    records = {str(each.relative_to(folder)): each.read_bytes() for each in files}
    metadata = {"annotations": {secret_store.FORMAT: secret_store.VERSION}}
    return {"metadata": metadata, **secret_store.secret_of(records)}


def timers(folder):
    """Return the files of `upkeep install` and `backup schedule --on-members`."""
    from etcdpilot.clusterfile.load import load
    from etcdpilot.rendering.schedule import member_schedule, service_text, timer_text
    from etcdpilot.workflows.context.cluster import Cluster
    from etcdpilot.workflows.timers import jobs, systemd_timer

    backup = {"store": f"{folder}/backups", "stream": True}
    members = [{"name": "etcd-0", "host": "10.0.1.10"}]
    document = {"name": "dev", "etcd": {"version": "3.6.16"}, "backup": backup, "members": members}
    spec = load(json.dumps(document)).spec
    cluster = Cluster(Path(folder, "cluster.yaml"), spec, Path(folder, "state"), ())
    # As root has installed it, whoever runs this script.
    with mock.patch.multiple(systemd_timer, own_command=lambda: INSTALLED, owner_of=lambda _: ""):
        upkeep = jobs.upkeep_job(cluster, None)
    files = {
        Path(each.path).name: each.content.text for each in member_schedule(spec, *spec.members)
    }
    for job in (upkeep, jobs.stream_job(cluster, upkeep)):
        files[f"{job.unit}.service"] = service_text(job)
        if job.schedule:
            files[f"{job.unit}.timer"] = timer_text(job)
    return files


if __name__ == "__main__":
    subjects = {each.__name__: each for each in (names, members, history, resource, secret, timers)}
    print(json.dumps(subjects[sys.argv[1]](*sys.argv[2:])))
