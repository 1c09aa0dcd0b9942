"""Opens what every use case needs: the cluster file, the state, hosts, members and stores."""
