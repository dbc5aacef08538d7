# SPDX-License-Identifier: Apache-2.0
"""What a worker logs, and how it learns of its dead letters. It sends no request itself."""

from __future__ import annotations

import contextlib
import logging
import math
import threading
from collections import Counter

from . import _groups
from ._calls import Log
from ._session import Call
from ._types import Json, MessageState

logger = logging.getLogger("margay")

_MAX_LINES = 10  # of each kind in a period
_MAX_CANDIDATES = 10
# Times are in seconds.
_PERIOD = 10.0
_CHECK_EVERY = 0.1
_CHECK_TIMEOUT = 5.0

_DEAD = "message %s is a dead letter after attempt %d: %s"


class WorkerLog:
    """Logs a bounded number of lines of each kind, and counts the others.

    Only `write` is safe for concurrent use.
    """

    def __init__(self, queue: str, group: str) -> None:
        self._names = (queue, group)
        self._lock = threading.Lock()
        self._lines = Counter[tuple[int, str]]()  # of this period, by level and template
        self.period_end = math.inf

    def write(
        self, level: int, template: str, *args: object, failure: BaseException | None = None
    ) -> None:
        """Logs a line, unless the period has had too many with that template. Pass no values."""
        with self._lock:
            self._lines[level, template] += 1
            suppressed = self._lines[level, template] > _MAX_LINES
        if not suppressed:
            self._emit(level, template, args, failure)

    def advance(self, now: float, final: bool) -> None:
        """Begins or ends a period. At its end, it logs how many lines were suppressed."""
        if self._lines and self.period_end == math.inf:
            self.period_end = now + _PERIOD
        if now < self.period_end and not final:
            return
        with self._lock:
            lines, self._lines = self._lines, Counter()
        self.period_end = math.inf
        for (level, template), count in lines.items():
            if count > _MAX_LINES:
                kind = template.replace("%s", "...").replace("%d", "...")
                self._emit(level, "suppressed %d more lines like %r", (count - _MAX_LINES, kind))

    def _emit(
        self,
        level: int,
        template: str,
        args: tuple[object, ...],
        failure: BaseException | None = None,
    ) -> None:
        with contextlib.suppress(Exception):  # the logger's handlers are the user's code
            line = "queue %s, group %s: " + template
            logger.log(level, line, *self._names, *args, exc_info=failure)


class DeadLetters:
    """Logs the messages that a worker's settlements turn into dead letters.

    A rejection always does. After a nack or an error reply, only the broker knows, so the worker
    asks for the message's state. In a flood it asks only for those with the most attempts.
    """

    def __init__(self, queue: Log, group: str, log: WorkerLog) -> None:
        self._queue, self._group, self._log = queue, group, log
        self._candidates: dict[str, int] = {}  # the attempt that failed, by message id
        self._asked: int | None = None  # the attempt of the check in flight
        self._next_check = 0.0

    @property
    def busy(self) -> bool:
        return bool(self._candidates) or self._asked is not None

    def settled(self, message: str, attempt: int, item: Json) -> None:
        """Notes a settlement that the broker has confirmed."""
        if item["action"] == "reject":
            self._log.write(logging.ERROR, _DEAD, message, attempt, item["reason"])
        elif item["action"] in ("nack", "error"):
            self._candidates[message] = attempt
            if len(self._candidates) > _MAX_CANDIDATES:
                del self._candidates[min(self._candidates, key=self._candidates.__getitem__)]

    def due(self, stopping: bool) -> float:
        """Returns when to call `start`."""
        if not self._candidates or self._asked is not None:
            return math.inf
        return 0 if stopping else self._next_check

    def start(self, now: float) -> Call[MessageState]:
        """Returns the request. Pass its result or its exception to `done`."""
        message = max(self._candidates, key=self._candidates.__getitem__)
        self._asked = self._candidates.pop(message)
        self._next_check = now + _CHECK_EVERY
        call = _groups.state(self._queue, self._group, message)
        call.retry_for, call.timeout = 0, _CHECK_TIMEOUT
        return call

    def done(self, state: MessageState | Exception, _now: float) -> None:
        attempt, self._asked = self._asked or 0, None
        if isinstance(state, Exception):
            self._candidates.clear()  # or a stop would wait for each to fail
        elif state.state == "dead" and state.attempts <= attempt:  # else a later attempt logs it
            self._log.write(logging.ERROR, _DEAD, state.id, attempt, state.error)
