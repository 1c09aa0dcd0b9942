"""Takes the picture of the dashboard: a real local cluster under load, where a follower has lost
its data.

`python -m docs.generate.screenshot FILE.webp`. It takes three minutes, and needs Playwright and
Chromium, which `make lab` installs.
"""

from __future__ import annotations

import base64
import shutil
import sys
import tempfile
import time
from pathlib import Path

from playwright.sync_api import sync_playwright

from lab.support.browser import browser
from lab.support.etcd_versions import all_versions
from lab.support.local.changing import Cluster
from lab.support.local.dashboard_server import Server

WIDTH, HEIGHT = 1440, 1020
BEFORE_SECONDS, AFTER_SECONDS = 110, 40


def main(picture: Path) -> None:
    chromium = browser()
    if chromium is None:
        raise SystemExit("There is no Chromium on this machine. To install it, run: make lab")
    cluster = Cluster.at(Path(tempfile.mkdtemp(prefix="screenshot-")))
    server = Server(cluster)
    try:
        cluster.begin_with(5, "--etcd-dir", str(all_versions()[-1].directory))
        server.start()
        with cluster.under_load():
            time.sleep(BEFORE_SECONDS / 2)
            cluster.run("backup", "save")
            time.sleep(BEFORE_SECONDS / 2)
            follower = max(set(cluster.rows()) - {cluster.leader()})
            cluster.kill(follower)
            shutil.rmtree(cluster.state / "members" / follower / "data")
            time.sleep(AFTER_SECONDS)
            photograph(chromium, server.new_link(), picture)
    finally:
        if server.process is not None:
            server.kill()
        cluster.destroy()


def photograph(chromium: str, login_link: str, picture: Path) -> None:
    with sync_playwright() as driver:
        # Chromium's sandbox does not start as root, which the lab needs.
        window = driver.chromium.launch(executable_path=chromium, args=["--no-sandbox"])
        page = window.new_page(viewport={"width": WIDTH, "height": HEIGHT})
        page.goto(login_link)
        page.locator(".verdict .cause").wait_for(timeout=90_000)
        page.locator(".answers small").wait_for(timeout=90_000)
        # WebP is much smaller than PNG, and only Chromium's own protocol offers it.
        session = page.context.new_cdp_session(page)
        taken = session.send("Page.captureScreenshot", {"format": "webp", "quality": 80})
        picture.write_bytes(base64.b64decode(taken["data"]))
        window.close()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
