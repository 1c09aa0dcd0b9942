"""Settings of the documentation site. `make docs` builds it into build/site."""

from __future__ import annotations

import sys
from pathlib import Path

HERE = Path(__file__).parent
sys.path.insert(0, str(HERE.parent))

from docs.generate.reference import write_reference  # noqa: E402
from etcdpilot import __version__  # noqa: E402

project = "etcdpilot"
version = release = __version__
extensions = ["myst_parser", "sphinx_copybutton"]
exclude_patterns = ["generate", "README.md"]  # index.md includes it
html_theme = "furo"
html_title = f"etcdpilot {__version__}"
html_show_sphinx = False
html_show_copyright = False
html_copy_source = False
html_static_path = ["assets"]
html_css_files = ["site.css"]
html_theme_options = {
    # Fonts of the reader's machine: nothing is loaded from other servers.
    "light_css_variables": {"color-brand-primary": "#0b6e99", "color-brand-content": "#0b6e99"},
    "dark_css_variables": {"color-brand-primary": "#5cc3ee", "color-brand-content": "#5cc3ee"},
}
smartquotes = False  # it would print the option --host with one long dash
myst_heading_anchors = 4
myst_enable_extensions = ["deflist"]
suppress_warnings = ["myst.strikethrough"]

write_reference(HERE / "reference")
