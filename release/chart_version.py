"""Writes the version of the package into the chart: `python release/chart_version.py`.

Helm reads only a literal there. A test fails until this has run.
"""

import re
from pathlib import Path

from etcdpilot import __version__

CHART = Path(__file__).parents[1] / "charts/etcdpilot-operator/Chart.yaml"


def with_version(chart: str) -> str:
    chart = re.sub(r"(?m)^version: .*", f"version: {__version__}", chart)
    return re.sub(r"(?m)^appVersion: .*", f'appVersion: "{__version__}"', chart)


if __name__ == "__main__":
    CHART.write_text(with_version(CHART.read_text()))
