# SPDX-License-Identifier: Apache-2.0
"""What a worker logs, and how it learns of its dead letters. It sends no request itself."""

from __future__ import annotations

import contextlib
import logging
import math
import threading
import traceback
from collections import Counter

from ._http import Response
from ._session import Call, check
from ._types import Json

logger = logging.getLogger("margay")

_MAX_LINES = 10  # of each kind in a period
_MAX_TRACEBACK = 8192  # characters
_MAX_TRACEBACK_PART = 1024  # characters of a frame or an error's text, in a longer traceback
# Times are in seconds.
_PERIOD = 10.0
_LIMIT_AGE = 10.0  # how long a worker uses the result of a query for max_attempts
_QUERY_TIMEOUT = 5.0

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
            parts = [] if failure is None else traceback.format_exception(failure)
            if sum(map(len, parts)) > _MAX_TRACEBACK:  # the logger would print all of it
                text = "".join(_shorten(part, _MAX_TRACEBACK_PART) for part in parts)
                line += "\n%s"
                args += (_shorten(text, _MAX_TRACEBACK).rstrip(),)
                failure = None
            logger.log(level, line, *self._names, *args, exc_info=failure)


def _shorten(text: str, length: int) -> str:
    """Omits the middle of a text that exceeds the length."""
    if len(text) <= length:
        return text
    return f"{text[: length // 2]} [...] {text[-length // 2 :]}"


class DeadLetters:
    """Logs the messages that a worker's settlements turn into dead letters.

    A rejection always does, and so does the nack of a last attempt. No delivery has the group's
    max_attempts, so a nack waits for a query, unless the worker has a recent result.
    """

    def __init__(self, group_path: str, log: WorkerLog) -> None:
        self._path = group_path
        self._log = log
        self._nacks: list[tuple[str, int, str]] = []  # id, attempt and reason; they await a query
        self._max_attempts = 0  # 0 if unlimited or unknown
        self._read_at = -math.inf
        self._asking = False

    @property
    def busy(self) -> bool:
        return bool(self._nacks)

    @property
    def due(self) -> bool:
        """Whether to call `start`."""
        return self.busy and not self._asking

    def settled(self, message: str, attempt: int, item: Json, now: float) -> None:
        """Notes a settlement that the broker has confirmed."""
        if item["action"] == "reject":
            self._log.write(logging.ERROR, _DEAD, message, attempt, item["reason"])
        elif item["action"] == "nack":
            self._nacks.append((message, attempt, item["reason"]))
            if now < self._read_at + _LIMIT_AGE:
                self._log_last_attempts()

    def start(self) -> Call[int]:
        """Returns the query. Pass its result or its exception to `done`."""
        self._asking = True
        return Call("GET", self._path, _read_max_attempts, retry_for=0, timeout=_QUERY_TIMEOUT)

    def done(self, max_attempts: int | Exception, now: float) -> None:
        self._asking = False
        self._read_at = now  # after a failure too, or every nack would cause a query
        if not isinstance(max_attempts, Exception):
            self._max_attempts = max_attempts
        self._log_last_attempts()

    def _log_last_attempts(self) -> None:
        for message, attempt, reason in self._nacks:
            if 0 < self._max_attempts <= attempt:
                self._log.write(logging.ERROR, _DEAD, message, attempt, reason)
        self._nacks.clear()


def _read_max_attempts(response: Response) -> int:
    return int(check(response).json()["settings"]["max_attempts"])
