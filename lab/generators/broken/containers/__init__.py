"""`lab/bin/broken --containers`: installations with Compose and `docker run`, on one test host."""
