"""The structural schema of an `EtcdCluster`'s spec, made from that of the cluster file.

A cluster file reads each scalar as text, so `zone: 1` and `daily: "7"` are valid. Kubernetes has no
unions but that of integer and string. Other keys with several types get none, and bounds that
refuse lists and mappings. There are no defaults, because they would change stored specs.
"""

from typing import Any

from pydantic import ValidationError

from etcdpilot.clusterfile.file_problems import Path
from etcdpilot.clusterfile.resource import ALLOWED, Keys
from etcdpilot.clusterfile.schema import ClusterFile
from etcdpilot.clusterfile.schema_document import without_null
from etcdpilot.clusterfile.sections import FLAGS
from etcdpilot.model.spec.resources import MOST_MEMBERS

Schema = dict[str, Any]
ANY: Schema = {"x-kubernetes-preserve-unknown-fields": True}
SCALAR = ANY | {"maxProperties": 0, "maxItems": 0}
INT_OR_STRING: Schema = {"x-kubernetes-int-or-string": True}
FLAG_WORD = {"pattern": f"(?i)^({'|'.join(FLAGS)})$", "minimum": 1, "maximum": 0}  # no number fits
DESCRIPTIONS: dict[Path, str] = {  # where those of the cluster file do not apply
    ("hosts",): "Settings for the pods of all members.",
    ("members",): "The members one by one, in place of their number.",
    ("backup", "store"): "s3://bucket/prefix.",
    ("backup", "schedule"): "hourly, daily, weekly, or an interval such as 6h.",
    ("backup", "stream"): "Record every change. `stream: true` is enough.",
}
START = {
    "from": "latest, volumes, empty, a backup's name, --revision N, or MEMBER:pvc/CLAIM.",
    "secret": "Secret with the backup's `key`.",
}


def spec_schema() -> Schema:
    file = without_null(ClusterFile.model_json_schema())
    sections = file["$defs"]
    sections["HostsSection"]["properties"]["kind"] = {"enum": ["kubernetes"]}
    of_file = {**ALLOWED, "members": ALLOWED["member-list"]}
    keys = structural(file, sections, of_file, ())["properties"]
    keys["member-list"] = keys["members"]
    keys["members"] = {"type": "integer", "minimum": 1, "maximum": MOST_MEMBERS}
    keys["members"]["description"] = "How many. Three survive one failure, and five survive two."
    start = {key: {"description": text, "type": "string"} for key, text in START.items()}
    keys["start"] = {**closed_object(start), "nullable": True}
    keys["start"]["description"] = (
        "The data of the first start, if there are backups or old volumes."
    )
    return {"description": "A cluster file of etcdpilot.", **closed_object(keys)}


def closed_object(properties: Schema) -> Schema:
    """Refuse other keys. For `kubectl patch` and Helm 3, Kubernetes would only drop them, and a
    spec without its misspelt key may prune backups, or stop encrypting them."""
    names = [*properties, *(key.replace("-", "__dash__") for key in properties if "-" in key)]
    rule = {
        "rule": f"dyn(self).all(key, key in {names})",
        "message": f"has an unknown key; keys here: {', '.join(properties)}",
    }
    return {"type": "object", "properties": properties, **ANY, "x-kubernetes-validations": [rule]}


def structural(node: Schema, sections: Schema, allowed: Keys | None, path: Path) -> Schema:
    """Convert the JSON schema of the value at `path`. A null stands for a missing key."""
    if "$ref" in node:
        node = sections[node["$ref"].rpartition("/")[2]] | node
    kind = node.get("type")
    shape: Schema = {"type": kind}
    if "properties" in node:
        properties = {
            key: structural(inner, sections, allowed and allowed[key], (*path, key))
            for key, inner in node["properties"].items()
            if allowed is None or key in allowed
        }
        shape = closed_object(properties)
    elif kind == "object":
        values = node["additionalProperties"]
        shape["additionalProperties"] = structural(values, sections, None, (*path, "name"))
    elif kind == "array":
        shape["items"] = structural(node["items"], sections, allowed, (*path, 0))
    else:
        shape = scalar(node, path)
    if kind == "array" and "list_type" not in errors_at(path, "text"):
        shape = ANY | {"maxProperties": 0}  # one text stands for a list
    elif kind == "object" and allowed is None and not errors_at(path, "true"):
        shape = ANY | {"properties": shape["properties"], "maxItems": 0}
    return {**described(node, path), **shape, "nullable": True}


def scalar(node: Schema, path: Path) -> Schema:
    """Allow each type of JSON of which the cluster file takes a value."""
    if words := node.get("enum"):  # within `allOf`, it lets a null pass
        if "off" in words:  # kubectl reads it as false
            return SCALAR | {"allOf": [{"enum": [*words, False]}]}
        return {"type": "string", "allOf": [{"enum": list(words)}]}
    if node["type"] == "boolean":
        return SCALAR | {"anyOf": [{"enum": [True, False]}, dict(FLAG_WORD)]}
    if node["type"] == "integer":
        return INT_OR_STRING | {"pattern": "^[0-9]+$"}
    if "items" in node:
        return ANY | {"maxProperties": 0}
    taken = {text for text in ("0", "1", "1.5", "true") if not errors_at(path, text)}
    if taken & {"1.5", "true"}:
        return SCALAR
    return INT_OR_STRING if taken else {"type": "string"}


def errors_at(path: Path, value: object) -> list[str]:
    """Return the types of the errors that a cluster file reports for this value."""
    for step in reversed(path):
        value = [value] if step == 0 else {step: value}
    try:
        ClusterFile.model_validate(value)
    except ValidationError as error:
        return [each["type"] for each in error.errors() if each["loc"] == path]
    return []


def described(node: Schema, path: Path) -> Schema:
    words = (DESCRIPTIONS.get(path) or node.get("description", "")).split()
    if "enum" in node:
        words.append(f"Values: {', '.join(node['enum'])}.")
    if "default" in node:
        default = node["default"]
        words.append(f"Default: {str(default).lower() if isinstance(default, bool) else default}.")
    return {"description": " ".join(words)} if words else {}
