"""Issues and renews certificates, and rotates CAs."""
