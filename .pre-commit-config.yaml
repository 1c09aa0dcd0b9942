# `pre-commit install` runs these before each commit. They use the tools in .venv, so set that up first: `make check`.
repos:
  - repo: local
    hooks:
      - id: ruff
        name: ruff check
        entry: .venv/bin/ruff check --fix
        language: system
        types_or: [python, pyi]
      - id: ruff-format
        name: ruff format
        entry: .venv/bin/ruff format
        language: system
        types_or: [python, pyi]
      - id: mypy
        name: mypy
        entry: .venv/bin/mypy
        language: system
        files: ^src/.*\.pyi?$
        pass_filenames: false
      - id: documentation
        name: documentation
        entry: .venv/bin/python -m pytest -q tests/unit/project/test_documentation.py
        language: system
        files: \.md$|^src/etcdpilot/(cli|features|clusterfile)/
        pass_filenames: false
