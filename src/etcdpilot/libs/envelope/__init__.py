"""Compresses with zstd, encrypts with age, and signs with Ed25519. `age -d | zstd -d` opens what
is sealed here. age does not tell who wrote a file, so its digest belongs in something signed."""
