"""The rules about the data: its size, its histories, and whether writes are lost."""
