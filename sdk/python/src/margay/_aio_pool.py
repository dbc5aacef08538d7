# SPDX-License-Identifier: Apache-2.0
"""The asyncio client's connections."""

from __future__ import annotations

import asyncio
import contextlib
import os
import ssl
from typing import Any, cast

from ._aio_slots import Slots
from ._dial import dial_async
from ._http import (
    CONNECT_TIMEOUT,
    SLICE,
    Address,
    Connections,
    NetworkError,
    Parser,
    Request,
    Response,
)
from ._proxy import AsyncProxiedConnection

_MAX_UNREAD = 1 << 18  # bytes; a feed that is not read must slow the gateway down


class DirectConnection(asyncio.Protocol):
    """A transport that carries one request at a time."""

    def __init__(self, address: Address, timeout: float) -> None:
        self._loop = asyncio.get_running_loop()
        self._timeout = timeout
        self._parser = Parser(address)
        self._waiter: asyncio.Future[None] | None = None
        self._failure: NetworkError | None = None
        self._unread = 0
        self._writable = True
        self._sent = False  # the whole of the last request

    @classmethod
    async def open(
        cls, address: Address, trust: ssl.SSLContext, timeout: float
    ) -> DirectConnection:
        tls: dict[str, Any] = {}
        if address.tls:
            limit = min(timeout, CONNECT_TIMEOUT)
            tls = {"ssl": trust, "server_hostname": address.host, "ssl_handshake_timeout": limit}
        connection = cls(address, timeout)
        try:
            sock = await dial_async(address.host, address.port, timeout)
            await connection._loop.create_connection(lambda: connection, sock=sock, **tls)
        except OSError as e:
            raise NetworkError(e, False, isinstance(e, ssl.SSLCertVerificationError)) from e
        return connection

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._transport.set_write_buffer_limits(SLICE)

    def pause_writing(self) -> None:
        self._writable = False

    def resume_writing(self) -> None:
        self._writable = True
        self._wake()

    def data_received(self, data: bytes) -> None:
        self._unread += len(data)
        if self._unread > _MAX_UNREAD and self._parser.response is not None:
            self._transport.pause_reading()
        self._feed(data)

    def connection_lost(self, exc: Exception | None) -> None:
        if exc is None and self._failure is None:
            self._feed(b"")
        self._fail(NetworkError(exc or "the connection is closed"))

    def _feed(self, data: bytes) -> None:
        try:
            self._parser.feed(data)
        except NetworkError as failure:
            self._fail(failure)
        self._wake()

    def _fail(self, failure: NetworkError) -> None:
        self._failure = self._failure or failure
        self._wake()

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    async def start(self, request: Request) -> Response:
        """Sends a request, and returns its response without the body."""
        parser = self._parser = Parser(request.address)
        unsent = memoryview(request.encode())
        while parser.response is None:
            if unsent and self._writable and self._open():
                self._transport.write(unsent[:SLICE])
                unsent = unsent[SLICE:]
                if unsent:  # a TLS transport reports a lost socket only in a later iteration
                    await asyncio.sleep(0)
            else:
                await self._progress()
        self._sent = not unsent
        return parser.response

    async def read(self) -> bytes | None:
        """Returns the next part of the body, or None at its end."""
        parser = self._parser
        while not parser.body and not parser.done:
            await self._progress()
        if self._unread > _MAX_UNREAD and self._open():
            # A TLS transport drops its socket one iteration before it calls connection_lost.
            with contextlib.suppress(AttributeError):
                self._transport.resume_reading()
        self._unread = 0
        return parser.take() or None

    async def _progress(self) -> None:
        """Waits until bytes have arrived, or more can be sent."""
        if self._failure is not None:
            raise self._failure
        waiter = self._waiter = self._loop.create_future()
        timer = self._loop.call_later(self._timeout, self._expire, waiter, False)
        try:
            await waiter
        finally:
            timer.cancel()

    def _expire(self, waiter: asyncio.Future[None], polled: bool) -> None:
        if waiter.done():
            return
        if polled:
            self._fail(NetworkError("timed out"))
        else:  # the loop may have been blocked, and uvloop runs timers before it reads sockets
            self._loop.call_later(0.01, self._expire, waiter, True)

    def _open(self) -> bool:
        return self._failure is None and not self._transport.is_closing()

    def usable(self) -> bool:
        return self._open() and self._sent and self._parser.keep

    def close(self) -> None:
        self._fail(NetworkError("the connection is closed"))
        self._transport.abort()


Connection = DirectConnection | AsyncProxiedConnection


class _LoopState(Connections[Connection]):
    def __init__(self) -> None:
        super().__init__()
        self.reads, self.writes = Slots(), Slots()
        self.closing: set[asyncio.Task[None]] = set()


class Pool:
    """Sends requests. Each event loop of each process has its own connections."""

    def __init__(self, trust: ssl.SSLContext, timeout: float) -> None:
        self._trust = trust
        self._timeout = timeout
        self._states: dict[tuple[int, asyncio.AbstractEventLoop], _LoopState] = {}
        self._closed = False

    def _own(self) -> _LoopState:
        key = os.getpid(), asyncio.get_running_loop()
        if (state := self._states.get(key)) is None:
            # A parent's entries stay: closing a transport would remove it from the parent's epoll.
            for pid, loop in list(self._states):
                if pid == key[0] and loop.is_closed():
                    self._states.pop((pid, loop), None)
            state = self._states[key] = _LoopState()
        return state

    def slots(self, method: str) -> Slots:
        """Reads have their own slots, because a gateway may keep writes waiting for disk space."""
        own = self._own()
        return own.reads if method == "GET" else own.writes

    async def send(self, request: Request) -> Response:
        """Returns a response with its body, or raises NetworkError."""
        own = self._own()
        response, connection = await self._open(own, request)
        try:
            parts = []
            while (part := await connection.read()) is not None:
                parts.append(part)
        except BaseException:
            own.discard(connection)
            raise
        response.content = b"".join(parts)
        own.release(request, connection)
        return response

    async def open(self, request: Request) -> tuple[Response, Connection]:
        """Returns a response, and the connection that has its body. The caller must discard it."""
        return await self._open(self._own(), request)

    async def _open(self, own: _LoopState, request: Request) -> tuple[Response, Connection]:
        if self._closed:
            raise RuntimeError("the client is closed")
        address = request.address
        if (connection := own.take(request)) is None:
            timeout = min(request.timeout or self._timeout, self._timeout)
            if address.proxy:
                connection = AsyncProxiedConnection(address, self._trust, timeout, own.closing)
            else:
                connection = await DirectConnection.open(address, self._trust, timeout)
            own.open.add(connection)
            if self._closed:  # during the dial, so the close may have missed this connection
                own.discard(connection)
                raise RuntimeError("the client is closed")
        try:
            request.stamp()
            response = await connection.start(request)
            request.check(response)
        except BaseException:  # after a cancellation too, the next request would get this response
            own.discard(connection)
            raise
        return response, connection

    def owns(self, connection: Connection) -> bool:
        """Reports whether a connection is open, and was opened by this process and event loop."""
        return connection in self._own().open

    def discard(self, connection: Connection) -> None:
        if self.owns(connection):
            self._own().discard(connection)

    async def aclose(self) -> None:
        self._closed = True
        own = self._own()
        own.close()
        await asyncio.gather(*own.closing)
        for _ in range(2):  # a transport closes its socket in the loop's next iteration
            await asyncio.sleep(0)
