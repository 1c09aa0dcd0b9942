"""The result of loading a cluster file. The cache reads it without pydantic and YAML."""

from typing import NamedTuple

from msgspec import Struct

from etcdpilot.model.errors import Problem
from etcdpilot.model.spec.cluster_spec import ClusterSpec


class Loaded(Struct, frozen=True):
    """The content of a cluster file, and warnings."""

    spec: ClusterSpec
    warnings: tuple[Problem, ...]


class FilePlace(NamedTuple):
    """The name of a cluster file for messages, and the folder for its relative paths."""

    name: str
    folder: str
