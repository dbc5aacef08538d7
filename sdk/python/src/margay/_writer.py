# SPDX-License-Identifier: Apache-2.0
"""Sends the blocking client's writes. It has no thread: one caller sends for the others."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Any, cast

from ._errors import MargayError
from ._fork import process
from ._producers import Producers, Sending
from ._session import Call, Session, T
from ._shared import MAX_REQUESTS, PATIENCE, Backlog, Puts, Shared, Waiting


class _Turn:
    """Wakes a caller, either because its record is done or because it may send."""

    def __init__(self) -> None:
        self.woken = threading.Event()
        self.done = False


class _Backlogs:
    """One process's backlogs, by path and token. The lock guards them and their contents."""

    def __init__(self) -> None:
        self.owner = process()
        self.lock = threading.RLock()  # a signal handler may publish
        self.by_target: dict[tuple[str, str], Backlog[_Turn]] = {}


class Writer:
    def __init__(self, session: Session, send: Callable[[Call[Any]], Any]) -> None:
        self._session = session
        self._send = send
        self._producers = Producers(session.config.deduplicate)
        self._puts = Puts()
        self._backlogs = _Backlogs()

    def send(self, call: Call[T]) -> T:
        """Sends any call, and protects it against repeats if it is a write."""
        if call.write and call.method == "PUT":
            with self._puts.sending(call):
                return self._perform(call)
        return self._perform(call)

    def _perform(self, call: Call[T]) -> T:
        if call.write is None:
            return cast(T, self._send(call))
        if call.write.line and self._producers.deduplicate:
            record = Waiting(call, _Turn())
            self._share(record)
            if record.ack:
                return cast(T, record.write.read_line(record.ack))
            call = record.alone(self._session)
        sending = Sending(self._producers, call)
        while True:
            try:
                return sending.succeeded(self._send(sending.call))
            except MargayError as error:
                sending.failed(error)

    def _share(self, record: Waiting[_Turn]) -> None:
        """Returns once a request with the record has ended."""
        own = self._backlogs
        if own.owner != process():  # the parent's threads are gone, and one may have had the lock
            own = self._backlogs = _Backlogs()
        # A function may return different users' tokens to different callers.
        target = record.write.log, self._session.token()
        with own.lock:
            backlog = own.by_target.setdefault(target, Backlog(target[1]))
            backlog.waiting.append(record)
        try:
            overdue = False
            while not record.signal.done:
                if not self._lead(own.lock, backlog, record, overdue):
                    overdue = not record.signal.woken.wait(PATIENCE)
                    record.signal.woken.clear()
        finally:
            with own.lock:
                if not record.taken:  # its caller was interrupted
                    backlog.waiting.remove(record)
                idle = not backlog.waiting and not backlog.requests
                if idle and own.by_target.get(target) is backlog:
                    del own.by_target[target]

    def _lead(
        self, lock: threading.RLock, backlog: Backlog[_Turn], record: Waiting[_Turn], overdue: bool
    ) -> bool:
        """Sends the oldest waiting records if this caller may, and reports whether it did."""
        with lock:
            if record.taken or (backlog.requests >= MAX_REQUESTS and not overdue):
                return False
            records = backlog.take()
            backlog.requests += 1
        try:
            shared = Shared(self._producers, backlog.token, records)
            try:
                self._send(shared.call)
            except MargayError as error:  # any other may be from a signal handler of this caller
                shared.failed(error)
        finally:  # after an interrupt, the other callers repeat their own records
            with lock:
                backlog.requests -= 1
                if backlog.waiting:
                    backlog.waiting[0].signal.woken.set()
            for each in records:
                each.signal.done = True
                each.signal.woken.set()
        return True
