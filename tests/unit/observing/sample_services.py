"""Files and services of machines on which somebody else has installed etcd."""

RANCHER = (
    "name: n1-0a1b2c3d\nlisten-client-urls: https://127.0.0.1:2379,https://10.0.0.5:2379\n"
    "listen-client-http-urls: https://127.0.0.1:2382\n"
)


def service(command):
    return f"[Service]\nExecStart={command}\n"
