"""Runs the dashboard on the controller of a lab."""

import subprocess
from contextlib import contextmanager
from types import SimpleNamespace

from lab.support.forking import ETCDPILOT
from lab.support.local.dashboard_server import PATIENCE, Server
from lab.support.waits import until


@contextmanager
def dashboard_on(site):
    """Yield a server that has seen the members. In the block, this thread can send it requests."""

    def begin(*words, **variables):
        options = {"cwd": site.folder, "stdout": subprocess.PIPE, "text": True}
        return site.lab.start([ETCDPILOT, *words], env=variables, **options)

    def run(*words):
        return SimpleNamespace(out=site.run(*words).stdout)

    server = Server(SimpleNamespace(begin=begin, run=run))
    server.name = site.name
    server.start()
    try:
        with site.lab.inside_controller():
            server.log_in()
            until(server.states, PATIENCE)
            yield server
    finally:
        server.kill()
