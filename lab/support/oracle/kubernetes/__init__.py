"""Generates tables from Kubernetes' Go types."""
