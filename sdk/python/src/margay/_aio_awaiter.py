# SPDX-License-Identifier: Apache-2.0
"""Lets tasks wait for calls."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable
from typing import Any

from ._calls import Log
from ._errors import MargayError
from ._fork import process
from ._replies import Poll, Polls, Waiter
from ._session import Call
from ._types import Reply

_Target = tuple[object, asyncio.AbstractEventLoop, str, str]  # process, loop, path and token


class _Polls(Polls[asyncio.Event]):
    def __init__(self, log: Log, target: _Target) -> None:
        super().__init__(log, target[3])
        self.loop = target[1]
        self.scheduled = False  # to advance, once the tasks that are ready have added their tickets
        self.callers = 0
        self.tasks: set[asyncio.Task[Any]] = set()  # a loop does not keep them alive


class Awaiter:
    def __init__(self, send: Callable[[Call[Any]], Awaitable[Any]]) -> None:
        self._send = send
        self._by_target: dict[_Target, _Polls] = {}

    async def wait(self, log: Log, ticket: str, deadline: float) -> Reply:
        while True:
            # A function may return different users' tokens to different callers.
            token, waiter = log.session.token(), Waiter(ticket, deadline, asyncio.Event())
            await self._wait(log, token, waiter)
            if not waiter.needs_token(log.session, token):
                return waiter.result()

    async def _wait(self, log: Log, token: str, waiter: Waiter[asyncio.Event]) -> None:
        loop = asyncio.get_running_loop()
        target = process(), loop, log.path, token
        if (polls := self._by_target.get(target)) is None:
            polls = self._by_target[target] = _Polls(log, target)
        polls.add(waiter)
        polls.callers += 1
        self._schedule(polls)
        timers = []
        if waiter.deadline < math.inf:
            timers.append(loop.call_later(waiter.time_to_probe(), self._probe, polls, waiter))
            timers.append(loop.call_later(waiter.time_left(), waiter.signal.set))
        try:
            await waiter.signal.wait()
        finally:
            for timer in timers:
                timer.cancel()
            polls.remove(waiter)
            polls.callers -= 1
            if not polls.callers:  # no task may outlast the last caller, whose loop may now end
                del self._by_target[target]
                for task in polls.tasks:
                    task.cancel()

    def _probe(self, polls: _Polls, waiter: Waiter[asyncio.Event]) -> None:
        polls.probe(waiter)
        self._schedule(polls)

    def _schedule(self, polls: _Polls) -> None:
        if not polls.scheduled:
            polls.scheduled = True
            polls.loop.call_soon(self._advance, polls)

    def _advance(self, polls: _Polls) -> None:
        polls.scheduled = False
        while poll := polls.take():
            self._start(polls, poll)

    def _start(self, polls: _Polls, poll: Poll) -> None:
        async def request() -> Any:
            try:
                return await self._send(poll.call)
            except Exception as error:
                return error

        def ended(task: asyncio.Task[Any]) -> None:  # also if it is cancelled before it has begun
            polls.tasks.remove(task)
            cancelled = MargayError("cancelled", "the request's task was cancelled")
            for waiter in polls.done(poll, cancelled if task.cancelled() else task.result()):
                waiter.signal.set()
            self._schedule(polls)

        task = polls.loop.create_task(request())
        polls.tasks.add(task)
        task.add_done_callback(ended)
