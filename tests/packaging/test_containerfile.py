"""Docker builds the Containerfile on a test host, from a base image that is made here."""

import re
import sys

import pytest

from lab.hosts import Lab
from lab.hosts.base import base_folder
from lab.hosts.engine_image import engine_folder, why_no_engines
from lab.hosts.installations.containers import CLOSED, EngineHost
from lab.support.paths import ROOT
from lab.support.programs import run

WHY_NOT = why_no_engines()
pytestmark = [pytest.mark.skipif(bool(WHY_NOT), reason=str(WHY_NOT)), pytest.mark.timeout(1800)]

BASE, IMAGE = "lab.invalid/python", "lab.invalid/etcdpilot"
PYTHON, PREFIX = "3.15", "/opt/python"  # Debian's own is too old


def write_base(root, archive):
    """Write Debian with Python, and with wheels in place of an index."""
    run(["cp", "-a", str(base_folder()), str(root)], timeout=600)
    create = ["micromamba", "create", "--quiet", "--yes", "--channel", "conda-forge"]
    places = ["--prefix", f"{root}{PREFIX}", "--relocate-prefix", PREFIX]
    run([*create, *places, f"python={PYTHON}", "pip"], timeout=600)
    locked = re.findall(r"(?m)^\w[^\\\n]*", (ROOT / "requirements/dev.txt").read_text())
    (root / "tested.txt").write_text("\n".join(locked))
    whole, client = sorted((ROOT / "dist").glob("*.whl"))
    download = [sys.executable, "-m", "pip", "download", f"--dest={root}/wheels"]
    download += ["--only-binary=:all:", f"--python-version={PYTHON}", f"-c{root}/tested.txt"]
    run([*download, "hatchling", f"{whole}[kubernetes,s3]", str(client)], timeout=600)
    run(["tar", "-C", str(root), "--exclude=etcdpilot*.whl", "-cf", str(archive), "."], timeout=600)


def test_the_image_builds_and_reaches_an_etcd_without_a_published_port(tmp_path):
    (source,) = (x for x in (ROOT / "dist").glob("*.tar.gz") if "-linux-" not in x.name)
    with Lab.up(1, node_image=str(engine_folder())) as lab:
        site = EngineHost(lab)
        site.prepare()
        write_base(tmp_path / "base", site.host.root / "root/base.tar")
        variables = f"ENV PATH={PREFIX}/bin:/usr/bin PIP_NO_INDEX=1 PIP_FIND_LINKS=/wheels"
        site.run(f"docker import -c '{variables}' /root/base.tar {BASE}")
        site.host.put(source, "/root/source.tar.gz")

        build = f"docker build --network none --build-arg BASE={BASE} -f Containerfile -t {IMAGE} ."
        site.host.run(f"cd /root; tar xf source.tar.gz; cd etcdpilot-*; {build}", timeout=900)

        site.compose(CLOSED, "etcd")
        start = f"docker run --rm --read-only --tmpfs /tmp --network container:etcd {IMAGE}"
        saved = site.run(f"{start} backup save /tmp/a.db --endpoints http://127.0.0.1:2379")
        assert "100 keys" in saved.stdout
        assert "kind: Deployment" in site.run(f"{start} operator manifests --image a").stdout
        extras = "import httpx2, obstore, os; print(os.getuid())"
        python = f"docker run --rm --network none --entrypoint python {IMAGE}"
        assert site.run(f"{python} -c '{extras}'").stdout == "65532\n"
