# SPDX-License-Identifier: Apache-2.0
"""HTTP/1.1 requests and responses, and what both connection pools share. It performs no I/O."""

from __future__ import annotations

import json
import math
import os
import time
from collections import defaultdict, deque
from dataclasses import dataclass, field
from typing import Any, Generic, Protocol, TypeVar

CONNECT_TIMEOUT = 5.0  # seconds
_IDLE_LIFE = 15.0  # seconds; servers and load balancers keep a connection for longer
_MAX_HEAD = 1 << 17  # bytes of a response's headers, or of a chunk's first line
_ECHO = "Margay-Echo"


@dataclass(frozen=True, eq=False)
class Address:
    """A gateway, and how to reach it."""

    url: str  # without a final slash
    host: str  # in ASCII
    port: int
    tls: bool
    authority: str  # the Host header
    prefix: str  # of every path
    proxy: str | None = field(default=None, repr=False)  # it may hold a password


class NetworkError(Exception):
    """A request got no usable response.

    Attributes:
        sent: The gateway may have received the request.
        lasting: Another attempt at this address would fail in the same way.
    """

    def __init__(self, cause: object, sent: bool = True, lasting: bool = False) -> None:
        super().__init__(str(cause) or type(cause).__name__)
        self.sent = sent
        self.lasting = lasting


@dataclass(slots=True)
class Response:
    address: Address
    status_code: int
    headers: dict[str, str]  # by names such as Content-Type
    content: bytes = b""

    @property
    def is_success(self) -> bool:
        return 200 <= self.status_code < 300

    def json(self) -> Any:
        return json.loads(self.content)


class Request:
    """A request. The caller has made sure that the target and the headers are printable ASCII."""

    __slots__ = ("address", "body", "headers", "method", "target")

    def __init__(
        self, address: Address, method: str, target: str, headers: dict[str, str], body: bytes
    ) -> None:
        self.address = address
        self.method = method
        self.target = target
        self.headers = headers
        self.body = body
        headers[_ECHO] = os.urandom(8).hex()

    def encode(self) -> bytes:
        address = self.address
        lines = "".join([f"{name}: {value}\r\n" for name, value in self.headers.items()])
        if self.method != "GET":
            lines += f"Content-Length: {len(self.body)}\r\n"
        start = f"{self.method} {address.prefix}{self.target} HTTP/1.1\r\nHost: {address.authority}"
        return f"{start}\r\nUser-Agent: margay-python\r\n{lines}\r\n".encode() + self.body

    def check(self, response: Response) -> None:
        """Refuses the response to another request. Proxies and older gateways echo nothing."""
        echo = self.headers[_ECHO]
        if response.headers.get(_ECHO, echo) != echo:
            raise NetworkError("the response belongs to another request")


class Parser:
    """Reads one response from the bytes of a connection."""

    __slots__ = ("_address", "_buffer", "_chunked", "_left", "body", "done", "keep", "response")

    def __init__(self, address: Address) -> None:
        self._address = address
        self._buffer = b""  # the beginning of the headers, or of a chunk's first line
        self._chunked = False
        self._left: float = 0  # bytes of the body or of the current chunk; infinite if unknown
        self.response: Response | None = None  # once the headers are complete
        self.body: list[bytes] = []  # the parts that have not been taken
        self.done = False
        self.keep = False  # the connection may carry another request once this one is done

    def feed(self, data: bytes) -> None:
        """Takes the next bytes, or none at the end of the connection."""
        if not data:
            self.keep = False
            if self._left == math.inf:
                self.done = True
            if not self.done:
                raise NetworkError("the connection closed before the end of the response")
            return
        data, at = self._buffer + data, 0
        try:
            while at < len(data) and not self.done and (after := self._step(data, at)) > at:
                at = after
        except ValueError:
            raise NetworkError("the response is not valid HTTP/1.1") from None
        self._buffer = data[at:]
        if self.done and self._buffer:
            self.keep = False  # the next request would take these bytes for its response
        elif len(self._buffer) > _MAX_HEAD:
            raise NetworkError("the response's headers are too long")

    def take(self) -> bytes:
        body, self.body = self.body, []
        return b"".join(body)

    def _step(self, data: bytes, at: int) -> int:
        """Consumes one element, and returns where the next begins, or `at` if it is incomplete."""
        if self.response is None:
            if (end := data.find(b"\r\n\r\n", at)) < 0:
                return at
            self._read_head(data[at:end].decode("latin-1"))
            return end + 4
        if self._left:
            part = data[at : int(min(at + self._left, len(data)))]
            self.body.append(part)
            self._left -= len(part)
            self.done = not self._left and not self._chunked
            return at + len(part)
        if (end := data.find(b"\r\n", at)) <= at:  # an empty line ends the previous chunk
            return at + 2 if end == at else at
        self._left = _length(data[at:end].partition(b";")[0].decode("latin-1"), 16)
        if self._left:
            return end + 2
        if (end := data.find(b"\r\n\r\n", end)) < 0:  # trailers may follow the last chunk
            return at
        self.done = True
        return end + 4

    def _read_head(self, head: str) -> None:
        start, *lines = head.split("\r\n")
        if not start.startswith("HTTP/1."):
            raise ValueError(start)
        status = int(start[9:12])
        if status < 200:
            return  # the real response follows
        headers = {}
        for line in lines:
            name, _, value = line.partition(":")
            headers[name.title()] = value.strip()
        self.response = Response(self._address, status, headers)
        self.keep = start[7] == "1" and "close" not in headers.get("Connection", "").lower()
        if status in (204, 304):
            self.done = True
        elif "chunked" in headers.get("Transfer-Encoding", "").lower():
            self._chunked = True
        elif "Content-Length" in headers:
            self._left = _length(headers["Content-Length"], 10)
            self.done = not self._left
        else:
            self._left = math.inf
            self.keep = False


def _length(text: str, base: int) -> int:
    if (length := int(text, base)) < 0:
        raise ValueError(text)
    return length


class _Connection(Protocol):
    def usable(self) -> bool:
        """Reports whether the last response is complete, and nothing has happened since."""

    def close(self) -> None: ...


C = TypeVar("C", bound=_Connection)


class Connections(Generic[C]):
    """The connections of one process, or of one event loop.

    Taking or returning one costs the same however many there are. Each step is one atomic operation
    on a container, because a lock that another thread holds during a fork is never released.
    """

    def __init__(self) -> None:
        self.open: set[C] = set()
        self._idle: defaultdict[Address, deque[tuple[float, C]]] = defaultdict(deque)

    def take(self, address: Address) -> C | None:
        """Returns the idle connection that was used last, so that any surplus expires."""
        idle, oldest = self._idle[address], time.monotonic() - _IDLE_LIFE
        try:
            while idle[0][0] < oldest:
                self.discard(idle.popleft()[1])
            while not (connection := idle.pop()[1]).usable():
                self.discard(connection)
        except IndexError:
            return None
        return connection

    def put(self, address: Address, connection: C) -> None:
        self._idle[address].append((time.monotonic(), connection))

    def discard(self, connection: C) -> None:
        self.open.discard(connection)
        connection.close()

    def close(self) -> None:
        for connection in self.open.copy():
            self.discard(connection)
