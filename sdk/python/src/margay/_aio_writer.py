# SPDX-License-Identifier: Apache-2.0
"""Sends the asyncio client's writes."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, cast

from ._errors import MargayError
from ._fork import process
from ._producers import Producers, Sending
from ._session import Call, Session, T
from ._shared import MAX_REQUESTS, PATIENCE, Backlog, Puts, Shared, Waiting

_Target = tuple[object, asyncio.AbstractEventLoop, str, str]  # process, loop, path and token


class _Backlog(Backlog["asyncio.Future[None]"]):
    def __init__(self, target: _Target) -> None:
        super().__init__(target[3])
        self.target = target
        self.loop = target[1]
        self.scheduled = False  # to advance, once the tasks that are ready have added their records
        self.timer: asyncio.TimerHandle | None = None
        self.tasks: set[asyncio.Task[None]] = set()  # a loop does not keep them alive


class Writer:
    def __init__(self, session: Session, send: Callable[[Call[Any]], Awaitable[Any]]) -> None:
        self._session = session
        self._send = send
        self._producers = Producers(session.config.deduplicate)
        self._puts = Puts()
        self._backlogs: dict[_Target, _Backlog] = {}

    async def send(self, call: Call[T]) -> T:
        """Sends any call of the user, and protects it against repeats if it is a write."""
        if call.write and call.method == "PUT":
            with self._puts.sending(call):
                return await self._perform(call)
        return await self._perform(call)

    async def _perform(self, call: Call[T]) -> T:
        if call.write and call.write.line and self._producers.deduplicate:
            record = self._add(call.write.log, call)
            try:
                await record.signal
            finally:
                record.abandoned = True  # if it was cancelled before it was sent, it never is
            if record.ack:
                return cast(T, record.write.read_line(record.ack))
            call = record.alone(self._session)
        if call.write is None:
            return cast(T, await self._send(call))
        sending = Sending(self._producers, call)
        while True:
            try:
                return sending.succeeded(await self._send(sending.call))
            except MargayError as error:
                sending.failed(error)

    def _add(self, log: str, call: Call[Any]) -> Waiting[asyncio.Future[None]]:
        loop = asyncio.get_running_loop()
        # A function may return different users' tokens to different callers.
        target = process(), loop, log, self._session.token()
        backlog = self._backlogs.get(target) or self._backlogs.setdefault(target, _Backlog(target))
        record: Waiting[asyncio.Future[None]] = Waiting(call, loop.create_future())
        backlog.waiting.append(record)
        if not backlog.scheduled:
            backlog.scheduled = True
            loop.call_soon(self._begin, backlog)
        return record

    def _begin(self, backlog: _Backlog) -> None:
        backlog.scheduled = False
        self._advance(backlog)

    def _advance(self, backlog: _Backlog, overdue: bool = False) -> None:
        """Starts the requests that may start. If they are overdue, only the slots bound them."""
        while backlog.waiting and (overdue or len(backlog.tasks) < MAX_REQUESTS):
            if backlog.timer:
                backlog.timer.cancel()
                backlog.timer = None
            if records := backlog.take():
                self._start(backlog, records)
        if backlog.waiting:
            timer = backlog.timer or backlog.loop.call_later(PATIENCE, self._advance, backlog, True)
            backlog.timer = timer
        elif not backlog.tasks and not backlog.scheduled:
            del self._backlogs[backlog.target]

    def _start(self, backlog: _Backlog, records: list[Waiting[asyncio.Future[None]]]) -> None:
        async def request() -> None:
            retry_for = records[-1].time_left(self._session)
            shared = Shared(self._producers, backlog.token, records, retry_for)
            try:
                await self._send(shared.call)
            except Exception as error:
                shared.failed(error)

        def ended(task: asyncio.Task[None]) -> None:  # also if it is cancelled before it has begun
            backlog.tasks.remove(task)
            for record in records:
                if not record.signal.done():
                    record.signal.set_result(None)
            self._advance(backlog)

        task = backlog.loop.create_task(request())
        backlog.tasks.add(task)
        task.add_done_callback(ended)
