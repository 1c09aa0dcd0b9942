"""What etcdpilot does for its users. `context/` opens a cluster, and `change/` carries out every
change of it. `commands/` says which change a command makes. The other folders
have the use cases."""
