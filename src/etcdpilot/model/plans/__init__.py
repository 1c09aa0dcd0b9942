"""Plans, and what is recorded while they are carried out."""
