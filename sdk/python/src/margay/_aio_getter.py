# SPDX-License-Identifier: Apache-2.0
"""Sends the asyncio client's gets.

Most of a small get's cost is its HTTP exchange, so the gets of a cache that start in the same
iteration of the event loop share requests. Whatever a shared request does not resolve is left to a
request of its own, which decides the result or the error.
"""

from __future__ import annotations

import asyncio
import copy
import time
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, NamedTuple, cast

from ._errors import MargayError, is_outage
from ._fork import process
from ._http import Response
from ._session import Call, Session, T, check
from ._types import Json, found_entry

_MAX_KEYS = 64  # the gateway's limit
_MAX_KEY_BYTES = 128
_MAX_QUERY = 6 << 10  # bytes; proxies commonly allow 8 KiB for a URL
_PAUSE = 60.0  # seconds without sharing, after a request that was mostly wasted
_SKIPPED: Json = {"state": "skipped"}  # the result of a key that needs a request of its own


class _Target(NamedTuple):
    process: object
    loop: asyncio.AbstractEventLoop
    cache: str  # its path


class _Get(NamedTuple):
    key: bytes
    result: asyncio.Future[Json | MargayError]


def _divide(gets: list[_Get]) -> Iterator[list[_Get]]:
    """Divides gets among requests."""
    part: list[_Get] = []
    total = 0
    for get in gets:
        size = len("&key=") + 3 * len(get.key)  # if every byte is escaped
        if len(part) == _MAX_KEYS or total + size > _MAX_QUERY:
            yield part
            part, total = [], 0
        part.append(get)
        total += size
    yield part


def _resolve(gets: list[_Get], result: Json | MargayError) -> None:
    for get in gets:
        if not get.result.done():
            get.result.set_result(result)


def _items(response: Response) -> list[Json]:
    return list(check(response).json()["items"])


class Getter:
    def __init__(self, session: Session, send: Callable[[Call[Any]], Awaitable[Any]]) -> None:
        self._session = session
        self._send = send
        self._waiting: dict[_Target, list[_Get]] = {}
        self._paused_until: dict[str, float] = {}  # by the cache's path
        self._tasks: set[asyncio.Task[None]] = set()  # a loop does not keep them alive

    async def get(self, call: Call[T]) -> T:
        """Returns the result of a call that has a `lookup`."""
        assert call.lookup
        cache, key = call.lookup
        if self._may_share(cache, key):
            item = await self._add(cache, key)
            if isinstance(item, MargayError):
                raise copy.copy(item) from item.__cause__
            if item["state"] == "found":
                return cast(T, found_entry(key, item))
            if item["state"] == "missing":
                return cast(T, None)
        return cast(T, await self._send(call))

    def _may_share(self, cache: str, key: bytes) -> bool:
        # A function may return different users' tokens to different callers.
        if callable(self._session.config.token) or not 0 < len(key) <= _MAX_KEY_BYTES:
            return False
        return time.monotonic() >= self._paused_until.get(cache, 0)

    def _add(self, cache: str, key: bytes) -> asyncio.Future[Json | MargayError]:
        loop = asyncio.get_running_loop()
        target = _Target(process(), loop, cache)
        gets = self._waiting.setdefault(target, [])
        if not gets:
            loop.call_soon(self._begin, target)
        gets.append(_Get(key, loop.create_future()))
        return gets[-1].result

    def _begin(self, target: _Target) -> None:
        for part in _divide([get for get in self._waiting.pop(target) if not get.result.done()]):
            if len(part) > 1:
                self._start(target, part)
            else:
                _resolve(part, _SKIPPED)

    def _start(self, target: _Target, gets: list[_Get]) -> None:
        def ended(task: asyncio.Task[None]) -> None:  # also if it is cancelled before it has begun
            self._tasks.remove(task)
            _resolve(gets, _SKIPPED)

        def left(result: asyncio.Future[Any]) -> None:
            if result.cancelled() and all(get.result.done() for get in gets):
                task.cancel()  # or its retries would outlast its callers

        task = target.loop.create_task(self._request(target, gets))
        self._tasks.add(task)
        task.add_done_callback(ended)
        for get in gets:
            get.result.add_done_callback(left)

    async def _request(self, target: _Target, gets: list[_Get]) -> None:
        query = [("key", get.key) for get in gets]
        call = Call("GET", f"{target.cache}/values", _items, query, outages_only=True)
        try:
            items = await self._send(call)
        except Exception as error:  # each caller meets any other exception again, alone
            if isinstance(error, MargayError) and is_outage(error):
                _resolve(gets, error)  # the time for retries has been spent
                return
            items = []  # the error may concern only one key, or the gateway may lack the route
        # The gateway reads a large value in vain, before it skips it.
        if sum(item["state"] != "skipped" for item in items) < len(gets) / 2:
            self._pause(target.cache)
        for get, item in zip(gets, items, strict=False):
            _resolve([get], item)

    def _pause(self, cache: str) -> None:
        now = time.monotonic()
        # Loops in other threads share the dict, so it is replaced and never changed.
        paused = {other: end for other, end in self._paused_until.items() if end > now}
        self._paused_until = paused | {cache: now + _PAUSE}
