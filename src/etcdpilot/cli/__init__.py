"""The commands: arguments in, text or JSON out. Each file is named after its command."""
