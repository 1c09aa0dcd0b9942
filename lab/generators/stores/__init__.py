"""Random lives of two backup stores, compared with a model. `lab/bin/stores` runs many of them.

`sequence.py` draws the events, and `events.py` carries them out with the real commands, on
`simulated.py` hosts or with a `real.py` etcd. `model.py` knows what the stores have. `rules.py`
judges what each command has done to them, and `readers.py` what commands say about them.
`restores.py` answers the questions of a restore, if `reasons.py` sees a reason for them.
"""
