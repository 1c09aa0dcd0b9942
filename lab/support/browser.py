"""Finds a browser on this machine."""

from __future__ import annotations

import shutil

# One of these is enough. The first one is in Debian's package `chromium`.
BROWSERS = ("chromium", "chromium-browser", "google-chrome")


def browser() -> str | None:
    """The program for tests in a browser; None if there is none."""
    return next((found for name in BROWSERS if (found := shutil.which(name))), None)
