# SPDX-License-Identifier: Apache-2.0
"""Servers that only pretend to be gateways."""

import contextlib
import json
import re
import socket
import threading
from collections.abc import Callable, Iterator
from typing import BinaryIO

import margay

Serve = Callable[[Callable[[str], str]], tuple[str, list[str]]]


def read_request(reader: BinaryIO) -> str:
    """Reads one request, however the link splits it. Returns its head, or "" at the end."""
    head = ""
    while not head.endswith("\r\n\r\n"):
        line = reader.readline()
        if not line:
            return ""
        head += line.decode("latin-1")
    if length := re.search(r"(?im)^content-length: *(\d+)", head):
        reader.read(int(length[1]))
    return head


@contextlib.contextmanager
def serving() -> Iterator[Serve]:
    """Starts servers. Each maps a request's head to a response, and lists the heads."""
    sockets: list[socket.socket] = []

    def serve(respond: Callable[[str], str]) -> tuple[str, list[str]]:
        heads: list[str] = []
        sockets.append(listener := socket.create_server(("127.0.0.1", 0)))

        def talk(connection: socket.socket) -> None:
            with contextlib.suppress(OSError), connection.makefile("rb") as reader:
                while head := read_request(reader):
                    heads.append(head)
                    connection.sendall(respond(head).encode())

        def accept() -> None:
            with contextlib.suppress(OSError):
                while True:
                    sockets.append(connection := listener.accept()[0])
                    threading.Thread(target=talk, args=(connection,), daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        return f"http://127.0.0.1:{listener.getsockname()[1]}", heads

    yield serve
    for each in sockets:
        with contextlib.suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)
        each.close()


def response(body: str, status: int = 200, headers: str = "Margay-Version: 1\r\n") -> str:
    return f"HTTP/1.1 {status} X\r\n{headers}Content-Length: {len(body)}\r\n\r\n{body}"


def problem(
    status: int, code: str, kind: str, detail: str, headers: str = "", **more: object
) -> str:
    document = {"status": status, "code": code, "class": kind, "detail": detail, **more}
    headers += "Content-Type: application/problem+json\r\n"
    return response(json.dumps(document), status, headers)


def text(client: margay.Client, cache: str = "c") -> str | None:
    entry = client.cache(cache).get("k")
    return entry.text if entry else None
