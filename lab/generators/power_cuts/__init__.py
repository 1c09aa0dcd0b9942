"""`lab/bin/power-cuts`: cuts the power of a virtual machine during and right after commands.

Unlike a test host, it has its own kernel, so a cut loses everything that was not synced.
"""
