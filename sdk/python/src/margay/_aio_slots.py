# SPDX-License-Identifier: Apache-2.0
"""Bounds the attempts in flight, so that a large `gather` opens no connection for each call."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable

from ._attempts import FAILURES, Attempts
from ._errors import MargayError
from ._http import Address
from ._session import T

_SLOTS = 64
_STALL = 0.25  # seconds; quicker failures hold up no one


class Slots:
    """A call holds a slot during an attempt, and never during a backoff.

    A call's time may end while it waits. If the calls before it are succeeding, it still gets its
    attempt, so a long `gather` works. If they fail slowly, it fails with them. Otherwise, each 64
    calls would add a timeout to the wait of the rest.
    """

    def __init__(self) -> None:
        self._free = asyncio.Semaphore(_SLOTS)
        self._succeeded_at = 0.0
        self._stalls: dict[Address, tuple[float, str]] = {}  # the time and cause of the latest

    async def run(self, attempts: Attempts[T], attempt: Callable[[], Awaitable[T]]) -> T:
        queued = time.monotonic()
        async with self._free:
            began, address = time.monotonic(), attempts.next_address
            stalled_at, cause = self._stalls.get(address, (0, ""))
            if began > attempts.end and stalled_at > max(queued, self._succeeded_at):
                message = f"request to {address.url}: the requests before it failed: {cause}"
                raise MargayError("unavailable", message, retryable=True)
            try:
                result = await attempt()
            except FAILURES as failure:
                now = time.monotonic()
                transient = not isinstance(failure, MargayError) or failure.retryable
                if transient and now - began >= _STALL and self._succeeded_at < began:
                    self._stalls[address] = now, failure.args[-1]
                raise
            self._succeeded_at = time.monotonic()
            return result
