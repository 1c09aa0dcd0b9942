"""The result of loading a cluster file. The cache reads it without pydantic and YAML."""

from typing import NamedTuple

from etcdpilot.libs.values import dataclass
from etcdpilot.model.errors import Problem
from etcdpilot.model.spec.cluster import ClusterSpec


@dataclass(frozen=True, slots=True)
class Loaded:
    """The content of a cluster file, and warnings."""

    spec: ClusterSpec
    warnings: tuple[Problem, ...]


class FilePlace(NamedTuple):
    """The name of a cluster file for messages, and the folder for its relative paths."""

    name: str
    folder: str
