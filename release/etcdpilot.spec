# Tells PyInstaller what to pack. executable.py runs it in a directory with `site` and `licenses`.
import sys
from pathlib import Path

from PyInstaller.archive.writers import ZlibArchiveWriter

SITE = Path("site").resolve()
CODE = (".py", ".so")
NOT_FOR_RUNNING = (".pyc", ".pyi", ".pyx", ".pxd", ".typed", ".h", ".c", ".cc", ".proto")
LEFT_OUT = ("bin/", "cffi/", "pycparser/", "etcdpilot/testing/")  # for builds and tests

# Commands and parts of libraries are imported by name. So all that is installed is packed.
files = [each.relative_to(SITE) for each in sorted(SITE.rglob("*")) if each.is_file()]
files = [each for each in files if not str(each).startswith(LEFT_OUT)]
files = [each for each in files if not each.parts[0].endswith(".libs")]
modules = [
    str(each).partition(".")[0].removesuffix("/__init__").replace("/", ".")
    for each in files
    if each.suffix in CODE
]
data = [
    (str(SITE / each), str(each.parent))
    for each in files
    if each.suffix not in CODE + NOT_FOR_RUNNING and each.name != "direct_url.json"
]
analysis = Analysis(
    [f"{SPECPATH}/entry.py"],
    hiddenimports=modules,
    datas=[*data, (str(SITE.with_name("licenses")), "licenses")],
    excludes=["_distutils_hack", "pkg_resources", "readline", "setuptools", "tkinter"],
    module_collection_mode={"apprise": "pyz+py"},  # it lists the files of its plugins
)
for name, source, kind in analysis.binaries:
    if kind != "SYMLINK" and not source.startswith((str(SITE), sys.prefix)):
        raise SystemExit(f"{source} is a library of this machine. Add its package to PYTHON.")

# These hooks import their modules at each start, for features that etcdpilot does not use.
SLOW_HOOKS = ("pyi_rth_inspect", "pyi_rth_multiprocessing")
scripts = [each for each in analysis.scripts if each[0] not in SLOW_HOOKS]
EXE(PYZ(analysis.pure), scripts, analysis.binaries, analysis.datas, name="single", strip=True)
ZlibArchiveWriter._COMPRESSION_LEVEL = 0  # decompressing modules takes a tenth of a start
launcher = EXE(PYZ(analysis.pure), scripts, exclude_binaries=True, name="etcdpilot")
COLLECT(launcher, analysis.binaries, analysis.datas, name="etcdpilot", strip=True)
