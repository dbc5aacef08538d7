# SPDX-License-Identifier: Apache-2.0
"""Connects to a host, even if the resolver is slow or an address is dead. Go's rule is the same.

1. A dial starts a lookup, or joins the one in flight.
2. If that is slow or fails, the dial tries the last known addresses, and adds new ones later.
3. Addresses are tried 250 ms apart, IPv4 first, and the first connection wins.

The cases of the rule are in wire/netdial/testdata/cases.json.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import selectors
import socket
import sys
import time

from . import _names
from ._http import CONNECT_TIMEOUT, SLICE

_TCP_NOTSENT_LOWAT = {"linux": 25, "darwin": 0x201}.get(sys.platform)  # some builds lack the name

# Times are in seconds.
LOOKUP_TIMEOUT = 30.0  # two attempts of 5 s at each of three nameservers
_STAGGER = 0.25  # the head start of an address over the next, and of a lookup over the known ones
_MIN_POLL, _MAX_POLL = 0.001, 0.05  # a selector cannot wait for a lookup, so it is polled


class _Plan:
    """Decides which address to try when. Its driver waits for the sockets, at most for `pause`."""

    def __init__(self, host: str, port: int, timeout: float) -> None:
        self._host = host
        self._known = _names.known(host, port)
        self._lookup = _names.look_up(host, port)
        self._timeout = timeout
        self._began = self._next_at = time.monotonic()
        self._end = self._began + min(timeout, LOOKUP_TIMEOUT)
        self._tried: list[_names.Endpoint] = []
        self._running = 0
        self._resolved = False
        self._error: OSError | None = None
        self.pause = 0.0

    def due(self) -> _names.Endpoint | None:
        """Returns an address to try now, if any. It raises OSError if the dial has failed."""
        now = time.monotonic()
        if not self._resolved and self._lookup.done():
            self._resolved = True
            self._next_at = now  # a new address does not wait for an old one
        if self._resolved:
            endpoints = self._found()
            self.pause = self._next_at - now if now < self._next_at else _STAGGER
        else:
            endpoints = self._known if now >= self._began + _STAGGER else []
            self.pause = min(_MIN_POLL + (now - self._began) / 4, _MAX_POLL)
        untried = [endpoint for endpoint in endpoints if endpoint not in self._tried]
        if untried and now >= self._next_at:
            self._tried.append(untried[0])
            self._running += 1
            self._next_at = now + _STAGGER
            self._end = now + min(self._timeout, CONNECT_TIMEOUT)
            return untried[0]
        # If the known addresses refuse, the lookup may still find that the host has moved.
        if self._error and not self._running and self._resolved:
            raise self._error
        if now >= self._end and not untried:
            cause = "timed out" if self._tried else "the resolver has not responded"
            raise self._error or TimeoutError(f"connect to {self._host}: {cause}")
        return None

    def _found(self) -> list[_names.Endpoint]:
        """Returns the lookup's result. Its failure ends no connection attempt that has begun."""
        if self._tried and isinstance(self._lookup.exception(), OSError):
            return []
        return self._lookup.result()

    def waited(self, seconds: float) -> None:
        """Extends the deadline if a pause took longer than asked, which is not the host's fault."""
        self._end += max(seconds - self.pause, 0)

    def failed(self, error: OSError) -> None:
        self._error = self._error or error
        self._running -= 1
        self._next_at = 0


def _socket(family: socket.AddressFamily) -> socket.socket:
    sock = socket.socket(family, socket.SOCK_STREAM)
    sock.setblocking(False)
    tune(sock)
    return sock


def tune(sock: socket.socket) -> None:
    with contextlib.suppress(OSError):
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # Otherwise the kernel takes megabytes at once, and sending them looks like silence.
        if _TCP_NOTSENT_LOWAT:
            sock.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, SLICE)


def dial(host: str, port: int, timeout: float) -> socket.socket:
    """Returns a connected, non-blocking socket, or raises OSError."""
    plan = _Plan(host, port, timeout)
    with contextlib.ExitStack() as sockets, selectors.DefaultSelector() as selector:
        while True:
            if endpoint := plan.due():
                try:
                    sock = sockets.enter_context(_socket(endpoint[0]))
                    with contextlib.suppress(BlockingIOError):
                        sock.connect(endpoint[1])
                    selector.register(sock, selectors.EVENT_WRITE, sock)
                except OSError as error:
                    plan.failed(error)
                    continue
            if not selector.get_map():
                time.sleep(plan.pause)  # Windows refuses to select among no sockets
                continue
            for key, _ in selector.select(plan.pause):
                ready: socket.socket = selector.unregister(key.data).data
                if not (code := ready.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)):
                    return ready.dup()  # the original is closed with the losers
                plan.failed(OSError(code, os.strerror(code)))


async def dial_async(host: str, port: int, timeout: float) -> socket.socket:
    """Like `dial`. It uses no happy_eyeballs_delay, which uvloop lacks."""
    plan = _Plan(host, port, timeout)
    running: set[asyncio.Task[socket.socket]] = set()
    try:
        while True:
            if endpoint := plan.due():
                running.add(asyncio.create_task(_connect(endpoint)))
            if not running:
                await asyncio.sleep(plan.pause)
                continue
            began = time.monotonic()
            done, _ = await asyncio.wait(
                running, timeout=plan.pause, return_when=asyncio.FIRST_COMPLETED
            )
            plan.waited(time.monotonic() - began)  # the application's tasks may block the loop
            for task in done:
                running.remove(task)
                try:
                    return task.result()
                except OSError as error:
                    plan.failed(error)
    finally:
        for task in running:
            task.cancel()
            task.add_done_callback(_close_loser)


async def _connect(endpoint: _names.Endpoint) -> socket.socket:
    sock = _socket(endpoint[0])
    try:
        await asyncio.get_running_loop().sock_connect(sock, endpoint[1])
    except BaseException:
        sock.close()
        raise
    return sock


def _close_loser(task: asyncio.Task[socket.socket]) -> None:
    if not task.cancelled() and task.exception() is None:
        task.result().close()
