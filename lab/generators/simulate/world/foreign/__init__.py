"""Hosts whose units somebody else has written, as `--host` sees and changes them.

`shell.py` lists the scripts. The other files say what they do.
"""
