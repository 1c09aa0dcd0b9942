import errno
import select
import socket

from etcdpilot.hosts.local_host import is_taken


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def test_a_listener_may_close_while_it_is_probed(monkeypatch):
    listener = socket.create_server(("127.0.0.1", 0))

    class Reset(socket.socket):
        def connect(self, address):
            super().connect(address)
            listener.close()
            assert select.select([self], [], [], 30)[0]

    monkeypatch.setattr(socket, "socket", Reset)
    assert is_taken(listener.getsockname()[1])


def test_a_probe_that_connects_to_itself_has_found_no_listener(monkeypatch):
    class ToItself(socket.socket):
        def connect(self, address):
            self.bind(address)
            super().connect(address)

    port = free_port()
    monkeypatch.setattr(socket, "socket", ToItself)
    assert not is_taken(port)


def test_a_port_is_free_on_a_kernel_without_ipv6(monkeypatch):
    class OnlyIPv4(socket.socket):
        def __init__(self, family, kind):
            if family == socket.AF_INET6:
                raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
            super().__init__(family, kind)

    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        monkeypatch.setattr(socket, "socket", OnlyIPv4)
        assert not is_taken(reserved.getsockname()[1])
