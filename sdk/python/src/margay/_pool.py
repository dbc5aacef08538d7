# SPDX-License-Identifier: Apache-2.0
"""The blocking client's connections."""

from __future__ import annotations

import contextlib
import os
import select
import socket
import ssl
import threading

from ._dial import dial
from ._http import (
    CONNECT_TIMEOUT,
    SLICE,
    Address,
    Connections,
    NetworkError,
    Parser,
    Request,
    Response,
    raise_if_interrupt,
)
from ._proxy import ProxiedConnection

_READ_SIZE = 1 << 16


class DirectConnection:
    """A socket that carries one request at a time."""

    def __init__(self, address: Address, trust: ssl.SSLContext, timeout: float) -> None:
        try:
            raw = dial(address.host, address.port, timeout)
            with contextlib.ExitStack() as on_failure:
                on_failure.callback(raw.close)
                raw.settimeout(min(timeout, CONNECT_TIMEOUT))
                self._socket = (
                    trust.wrap_socket(raw, server_hostname=address.host) if address.tls else raw
                )
                on_failure.pop_all()
        except OSError as e:
            raise_if_interrupt(e)
            raise NetworkError(e, False, isinstance(e, ssl.SSLCertVerificationError)) from e
        self._socket.settimeout(min(timeout, 1e6))  # the system refuses much longer ones
        self._parser = Parser(address)
        self._sent = False  # the whole of the last request
        # Held during each read and write. It is reentrant, because a signal handler may close.
        self._in_use = threading.RLock()

    def start(self, request: Request) -> Response:
        """Sends a request, and returns its response without the body."""
        unsent = memoryview(request.encode())
        try:
            with self._in_use:
                while unsent:
                    unsent = unsent[self._socket.send(unsent[:SLICE]) :]
        except OSError as e:
            raise_if_interrupt(e)
            if isinstance(e, TimeoutError):
                raise NetworkError(e) from e
            # A server that refuses a large body responds, and closes before its end.
        self._sent = not unsent
        parser = self._parser = Parser(request.address)
        while parser.response is None:
            self._receive()
        return parser.response

    def read(self) -> bytes | None:
        """Returns the next part of the body, or None at its end."""
        parser = self._parser
        while not parser.body and not parser.done:
            self._receive()
        return parser.take() or None

    def _receive(self) -> None:
        try:
            with self._in_use:
                data = self._socket.recv(_READ_SIZE)
        except OSError as e:
            raise_if_interrupt(e)
            raise NetworkError(e) from e
        self._parser.feed(data)

    def usable(self) -> bool:
        if not self._sent or not self._parser.keep or self._socket.fileno() < 0:
            return False
        # An idle socket is readable only if the server has closed it, or has sent too much.
        if not hasattr(select, "poll"):
            return not select.select([self._socket], [], [], 0)[0]
        poll = select.poll()  # select fails for descriptors above 1,023
        poll.register(self._socket, select.POLLIN)
        return not poll.poll(0)

    def close(self) -> None:
        # A shutdown wakes a blocked reader, and ends the connection although children have copies.
        with contextlib.suppress(OSError):
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)
        # OpenSSL keeps the descriptor's number. If that were reused before the woken reader has
        # returned, it would take another connection's bytes.
        with self._in_use:
            self._socket.close()


Connection = DirectConnection | ProxiedConnection


class Pool:
    """Sends requests. It is safe for concurrent use, and across a fork."""

    def __init__(self, trust: ssl.SSLContext, timeout: float) -> None:
        self._trust = trust
        self._timeout = timeout
        # A child neither uses nor closes its parent's connections, so their entry stays untouched.
        self._by_process: dict[int, Connections[Connection]] = {}
        self._closed = False

    def _own(self) -> Connections[Connection]:
        pid = os.getpid()
        return self._by_process.get(pid) or self._by_process.setdefault(pid, Connections())

    def send(self, request: Request) -> Response:
        """Returns a response with its body, or raises NetworkError."""
        response, connection = self.open(request)
        try:
            response.content = b"".join(iter(connection.read, None))
        except BaseException:
            self.discard(connection)
            raise
        if self.owns(connection):  # a signal handler may have forked, or closed the pool
            self._own().release(request, connection)
        return response

    def open(self, request: Request) -> tuple[Response, Connection]:
        """Returns a response, and the connection that has its body. The caller must discard it."""
        if self._closed:
            raise RuntimeError("the client is closed")
        address, own = request.address, self._own()
        if (connection := own.take(request)) is None:
            timeout = min(request.timeout or self._timeout, self._timeout)
            kind = ProxiedConnection if address.proxy else DirectConnection
            connection = kind(address, self._trust, timeout)
            own.open.add(connection)
            if self._closed:  # during the dial, so the close may have missed this connection
                own.discard(connection)
                raise RuntimeError("the client is closed")
        try:
            request.stamp()
            response = connection.start(request)
            request.check(response)
        except BaseException:  # after an interrupt too, the next request would get this response
            own.discard(connection)
            raise
        return response, connection

    def owns(self, connection: Connection) -> bool:
        """Reports whether a connection is open, and was opened by this process."""
        return connection in self._own().open

    def discard(self, connection: Connection) -> None:
        if self.owns(connection):
            self._own().discard(connection)

    def close(self) -> None:
        self._closed = True
        self._own().close()
