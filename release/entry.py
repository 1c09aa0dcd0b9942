"""Starts etcdpilot in the executable, and undoes the side effects of PyInstaller's launcher."""

import os
import sys

# Debian and Ubuntu, RHEL and Fedora, SUSE
CA_BUNDLES = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/ca-bundle.pem",
)
NURSERY = "etcdpilot.features.operator.workers"


def restore_environment() -> None:
    """Keep children, such as ssh or another etcdpilot, away from the bundled libraries."""
    os.environ.pop("LD_LIBRARY_PATH", None)
    if before := os.environ.pop("LD_LIBRARY_PATH_ORIG", ""):
        os.environ["LD_LIBRARY_PATH"] = before
    for name in [each for each in os.environ if each.startswith("_PYI_")]:
        del os.environ[name]


def trust_system_cas() -> None:
    """Bypass `os.environ`, where timers and sudo would take the path for a setting of the user."""
    bundle = next(filter(os.path.exists, CA_BUNDLES), None)
    if bundle and "SSL_CERT_FILE" not in os.environ:
        os.putenv("SSL_CERT_FILE", bundle)


def main() -> None:
    if not sys._MEIPASS.endswith("/_internal"):  # the single file has unpacked itself elsewhere
        from launcher_signals import follow_launcher

        follow_launcher()
    restore_environment()
    trust_system_cas()
    if sys.argv[-2:] == ["-m", NURSERY]:  # the operator starts it with `sys.executable`
        import runpy

        runpy.run_module(NURSERY, run_name="__main__")
    else:
        from etcdpilot.__main__ import run

        run()


if __name__ == "__main__":
    main()
