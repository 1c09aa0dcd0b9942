"""The scripts and parts of scripts that the other folders build on."""
