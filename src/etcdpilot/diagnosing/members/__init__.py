"""The rules about members: their quorum, hosts, options, releases and speed."""
