# SPDX-License-Identifier: Apache-2.0
"""The blocking client's sockets."""

import contextlib
import socket
import ssl
import threading

from margay._http import Address
from margay._pool import DirectConnection


def test_descriptor_stays_open_while_another_thread_reads() -> None:
    """OpenSSL reads by the descriptor's number, which the next socket would get."""
    reading, open_after_read = threading.Event(), list[bool]()

    class Watched(socket.socket):
        def recv(self, size: int, flags: int = 0) -> bytes:
            reading.set()
            super().recv(size, flags)
            closed.wait(0.2)  # lets a close that does not wait for the reader finish
            open_after_read.append(self.fileno() >= 0)
            raise EOFError  # ends the read without a response

    def read() -> None:
        with contextlib.suppress(EOFError):
            connection._receive()

    closed = threading.Event()
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        address = Address("http://a", "127.0.0.1", port, False, "a", "")
        connection = DirectConnection(address, ssl.create_default_context(), 60)
        connection._socket = Watched(fileno=connection._socket.detach())
        connection._socket.settimeout(60)
        reader = threading.Thread(target=read)
        reader.start()
        reading.wait()
        connection.close()
        closed.set()
        reader.join()
    assert open_after_read == [True]
    assert connection._socket.fileno() < 0
