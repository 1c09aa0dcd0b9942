"""The JSON schema of the cluster file for editors."""

from __future__ import annotations

from typing import Any

from etcdpilot.clusterfile.pods import MOST_MEMBERS
from etcdpilot.clusterfile.schema import ClusterFile

DIALECT = "https://json-schema.org/draft/2020-12/schema"
# Sections that can also be written as one of these words.
NAMED = {"source": ["wheel", "found"], "bootstrap": ["static"]}


def json_schema() -> dict[str, Any]:
    """The schema, in draft 2020-12. Sections only allow known keys."""
    document = without_null(ClusterFile.model_json_schema())
    for section in (document, *document["$defs"].values()):
        for key, words in NAMED.items():
            if key in section.get("properties", {}):
                section["properties"][key] = {
                    "anyOf": [{"enum": words}, section["properties"][key]]
                }
    shorter_forms(document["$defs"])
    members = document["properties"]["members"]
    count = {"type": "integer", "minimum": 1, "maximum": MOST_MEMBERS}
    document["properties"]["members"] = {
        "description": members.pop("description"),
        "anyOf": [count, members],
    }
    document["required"].remove("members")
    document["anyOf"] = [{"required": [key]} for key in ("members", "access")]
    return {"$schema": DIALECT, **document, "title": "etcdpilot cluster file"}


def shorter_forms(sections: dict[str, Any]) -> None:
    """Allow a single digest instead of a map, and the name of a package instead of a section."""
    source = sections["SourceSection"]["properties"]
    for key in ("sha256", "package"):
        described = {"description": text} if (text := source[key].pop("description", "")) else {}
        source[key] = {**described, "anyOf": [{"type": "string"}, source[key]]}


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
