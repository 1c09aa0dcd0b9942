"""The JSON schema of the cluster file for editors."""

from typing import Any

from etcdpilot.clusterfile.pod_section import MOST_MEMBERS
from etcdpilot.clusterfile.schema import ClusterFile

DIALECT = "https://json-schema.org/draft/2020-12/schema"


def json_schema() -> dict[str, Any]:
    """The schema, in draft 2020-12. Sections only allow known keys."""
    document = without_null(ClusterFile.model_json_schema())
    sections = document["$defs"]
    allow_also(document, "bootstrap", {"enum": ["static"]})
    allow_also(document, "members", {"type": "integer", "minimum": 1, "maximum": MOST_MEMBERS})
    allow_also(sections["EtcdSection"], "source", {"enum": ["wheel", "found"]})
    for key in ("sha256", "package"):
        allow_also(sections["SourceSection"], key, {"type": "string"})
    document["required"].remove("members")
    document["anyOf"] = [{"required": [key]} for key in ("members", "access")]
    return {"$schema": DIALECT, **document, "title": "etcdpilot cluster file"}


def allow_also(section: dict[str, Any], key: str, short_form: dict[str, Any]) -> None:
    usual = section["properties"][key]
    described = {"description": text} if (text := usual.pop("description", "")) else {}
    section["properties"][key] = {**described, "anyOf": [short_form, usual]}


def without_null(node: Any) -> Any:
    """Remove `null` and titles, which only distract in an editor."""
    if isinstance(node, list):
        return [without_null(item) for item in node]
    if not isinstance(node, dict):
        return node
    kept = {key: without_null(value) for key, value in node.items() if not is_noise(key, value)}
    choices = [choice for choice in kept.get("anyOf", ()) if choice != {"type": "null"}]
    if len(choices) == 1 and "anyOf" in kept:
        del kept["anyOf"]
        return {**choices[0], **kept}
    return kept


def is_noise(key: str, value: Any) -> bool:
    return (key == "title" and isinstance(value, str)) or (key == "default" and value is None)
