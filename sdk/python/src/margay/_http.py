# SPDX-License-Identifier: Apache-2.0
"""HTTP/1.1 requests and responses, and what both connection pools share. It performs no I/O."""

from __future__ import annotations

import itertools
import json
import os
import time
import traceback
from collections import defaultdict, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Generic, Protocol, TypeVar

import h11

CONNECT_TIMEOUT = 5.0  # seconds
SLICE = (
    1 << 15
)  # bytes that are written at a time, so that a timeout applies to each, not to a body
_IDLE_LIFE = 15.0  # seconds; servers and load balancers keep a connection for longer
_MAX_HEAD = 1 << 17  # bytes of a response's headers, or of a chunk's first line
ECHO = "Margay-Echo"
# h11 must see a request before its response. Only HEAD and CONNECT would change how it reads that.
_ANY_REQUEST = h11.Request(method="GET", target="/", headers=[("Host", "gateway")])


@dataclass(frozen=True, eq=False)
class Address:
    """A gateway, and how to reach it."""

    url: str  # without a final slash
    host: str  # in ASCII
    port: int
    tls: bool
    authority: str  # the Host header
    prefix: str  # start of every path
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


def raise_if_interrupt(error: BaseException) -> None:
    """Raises the error if it comes from a signal handler, as an alarm's TimeoutError may.

    Its type does not tell it from a socket's. But a handler's arguments include its caller's frame.
    """
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    for caller, frame in itertools.pairwise(frames):
        for value in frame.f_locals.values():
            arguments = value if type(value) is tuple else (value,)
            if any(argument is caller for argument in arguments):
                raise error from None


@dataclass(slots=True)
class Response:
    address: Address
    status_code: int
    headers: dict[str, str]  # by names such as Content-Type
    content: bytes = b""
    began: float = field(default_factory=time.monotonic)  # when its headers arrived

    @property
    def is_success(self) -> bool:
        return 200 <= self.status_code < 300

    def json(self) -> Any:
        return json.loads(self.content)


class Request:
    """A request. The caller has made sure that the target and the headers are printable ASCII."""

    __slots__ = ("address", "body", "clock", "headers", "method", "target", "timeout")

    def __init__(
        self, address: Address, method: str, target: str, headers: dict[str, str], body: bytes
    ) -> None:
        self.address = address
        self.method = method
        self.target = target
        self.headers = headers
        self.body = body
        headers[ECHO] = os.urandom(8).hex()
        self.clock: Callable[[], int] | None = None  # the gateway's, if the request must expire
        # It shortens the client's. A connection's timeout is fixed, so such a request gets its own.
        self.timeout: float | None = None

    def stamp(self) -> None:
        """Dates the request, so that a late copy is refused. Call it just before sending."""
        if self.clock:
            self.headers["Margay-Sent"] = str(self.clock())

    def encode(self) -> bytes:
        address = self.address
        lines = "".join([f"{name}: {value}\r\n" for name, value in self.headers.items()])
        if self.method != "GET":
            lines += f"Content-Length: {len(self.body)}\r\n"
        start = f"{self.method} {address.prefix}{self.target} HTTP/1.1\r\nHost: {address.authority}"
        return f"{start}\r\nUser-Agent: margay-python\r\n{lines}\r\n".encode() + self.body

    def check(self, response: Response) -> None:
        """Refuses the response to another request. Proxies echo nothing."""
        echo = self.headers[ECHO]
        if response.headers.get(ECHO, echo) != echo:
            raise NetworkError("the response belongs to another request")


class Parser:
    """Reads one response from the bytes of a connection."""

    __slots__ = ("_address", "_http", "body", "done", "keep", "response")

    def __init__(self, address: Address) -> None:
        self._address = address
        self._http = h11.Connection(h11.CLIENT, _MAX_HEAD)
        self._http.send(_ANY_REQUEST)
        self.response: Response | None = None  # once the headers are complete
        self.body: list[bytes] = []  # the parts that have not been taken
        self.done = False
        self.keep = False  # the response is done, and the connection may carry another request

    def feed(self, data: bytes) -> None:
        """Takes the next bytes, or none at the end of the connection."""
        if self.done:
            self.keep = False
            return
        self._http.receive_data(data)
        try:
            while not self.done and (event := self._http.next_event()) is not h11.NEED_DATA:
                self._apply(event)
        except h11.RemoteProtocolError as e:
            if data:
                raise NetworkError(f"the response is not valid HTTP/1.1: {e!s:.200}") from None
            raise NetworkError("the connection closed before the end of the response") from None

    def take(self) -> bytes:
        body, self.body = self.body, []
        return b"".join(body)

    def _apply(self, event: object) -> None:
        if type(event) is h11.Data:
            self.body.append(event.data)
        elif type(event) is h11.Response:
            fields = event.headers.raw_items()
            headers = {name.decode().title(): value.decode("latin-1") for name, value in fields}
            self.response = Response(self._address, event.status_code, headers)
        elif type(event) is h11.EndOfMessage:
            # The next request would take surplus bytes for its response.
            surplus, closed = self._http.trailing_data
            self.done = True
            self.keep = self._http.their_state is h11.DONE and not surplus and not closed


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

    def take(self, request: Request) -> C | None:
        """Returns the idle connection that was used last, so that any surplus expires."""
        if request.timeout:  # it needs a connection of its own
            return None
        idle, oldest = self._idle[request.address], time.monotonic() - _IDLE_LIFE
        try:
            while idle[0][0] < oldest:
                self.discard(idle.popleft()[1])
            while not (connection := idle.pop()[1]).usable():
                self.discard(connection)
        except IndexError:
            return None
        return connection

    def release(self, request: Request, connection: C) -> None:
        if request.timeout:  # the next request would inherit that timeout
            self.discard(connection)
        else:
            self._idle[request.address].append((time.monotonic(), connection))

    def discard(self, connection: C) -> None:
        self.open.discard(connection)
        connection.close()

    def close(self) -> None:
        for connection in self.open.copy():
            self.discard(connection)
