"""Draws mutants with the operators of cosmic-ray."""

from __future__ import annotations

import ast
import random
from collections.abc import Iterator, Mapping

from cosmic_ray.ast import ast_nodes, get_ast
from cosmic_ray.mutating import mutate_code
from cosmic_ray.operators.provider import OperatorProvider

from lab.generators.mutants.sources import Mutant, contains, exempt_nodes, statement_at

PROVIDER = OperatorProvider()
OPERATORS = [PROVIDER[name]() for name in PROVIDER if not PROVIDER[name].arguments()]


def draw_mutants(sources: Mapping[str, str], seed: int) -> Iterator[Mutant]:
    """Yield all mutants of these files that compile, in a random order."""
    candidates = []
    for file, source in sources.items():
        tree, nodes = ast.parse(source), list(ast_nodes(get_ast(source)))
        exempt = list(exempt_nodes(tree))
        for operator in OPERATORS:
            starts = (start for node in nodes for start, _ in operator.mutation_positions(node))
            for occurrence, start in enumerate(starts):
                if not any(contains(node, start) for node in exempt):
                    candidates.append((file, tree, operator, occurrence, start))
    random.Random(seed).shuffle(candidates)
    for file, tree, operator, occurrence, start in candidates:
        mutated = mutate_code(sources[file], operator, occurrence)
        try:
            ast.parse(mutated)
        except SyntaxError:
            continue
        yield Mutant(file, sources[file], mutated, statement_at(tree, start))
