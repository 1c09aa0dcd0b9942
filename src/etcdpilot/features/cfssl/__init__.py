"""cfssl's inputs and outputs: who has its JSON files keeps them.

Texts in, texts and bytes out. `docs/reference/cfssl.md` lists the differences from cfssl 1.2.
"""
