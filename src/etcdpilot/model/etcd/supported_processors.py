"""Processors on which releases of etcd do not simply run. Source: `checkSupportArch` in etcd's
etcdmain, and its release scripts."""

from etcdpilot.model.etcd.versions import Version

CONSENT = "ETCD_UNSUPPORTED_ARCH"
ALWAYS_SUPPORTED = ("amd64", "ppc64le")
SUPPORTED_SINCE_3_5 = ("arm64", "s390x")
FIRST_ARCHIVES = {"s390x": Version(3, 5, 0), "darwin_arm64": Version(3, 5, 5)}


def needs_consent(version: Version, processor: str) -> bool:
    """Whether etcd exits, even for `--version`, unless CONSENT names the processor."""
    return version.line < (3, 5) and processor in SUPPORTED_SINCE_3_5


def consent_for(processor: str) -> dict[str, str]:
    """The variable for an etcd of any release that etcdpilot runs for a test or on a laptop."""
    return {} if processor in ALWAYS_SUPPORTED else {CONSENT: processor}
