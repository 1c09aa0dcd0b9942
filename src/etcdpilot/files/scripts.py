"""Reads the long shell scripts, which ship as files beside the modules that run them."""

from pathlib import Path


def script_beside(module_file: str, name: str, **values: object) -> str:
    """Return a script, after a line break, with these values in place of each `@NAME@`."""
    text = Path(module_file).with_name(name).read_text(encoding="utf-8")
    for placeholder, value in values.items():
        text = text.replace(f"@{placeholder}@", str(value))
    return f"\n{text}"
