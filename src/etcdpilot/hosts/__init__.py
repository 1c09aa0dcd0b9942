"""Machines behind one interface: `local_host.py` for this one, `ssh.py` for others."""

import sys
import warnings

# Importing asyncssh prints deprecation warnings of cryptography, which users cannot do anything
# about.
if not sys.warnoptions:
    warnings.filterwarnings("ignore", module=r"asyncssh\b")
