# SPDX-License-Identifier: Apache-2.0
"""The state of a watch or a subscription across connections. It performs no I/O."""

from __future__ import annotations

import json
import logging
import math
from collections import deque
from collections.abc import Callable
from datetime import datetime
from typing import Generic

from ._attempts import Asked, Attempts
from ._calls import Log, nothing, optional_bytes
from ._errors import MargayError, from_problem
from ._http import Address, NetworkError, Request, Response
from ._session import Call, Query, T, segment
from ._types import Change, Data, Json, Record, parse_time

logger = logging.getLogger("margay")

_COMMIT_EVERY = 1.0  # seconds; each commit waits for a flush in every shard
_FINAL_COMMIT_FOR = 2.0  # seconds of retries when a subscription is closed


class Feed(Generic[T]):
    """Parses server-sent events, and tracks where to resume and what to commit.

    Its driver repeats one step until `take` returns an item:

    1. Without a connection, send `opening` and pass the response to `opened`.
    2. Otherwise, send `due_commit` if there is one.
    3. Otherwise, call `advance`, and if that is false pass more bytes to `receive`.

    If a step fails, the driver disconnects and waits for the time that `pause` returns.
    """

    def __init__(
        self, log: Log, path: str, query: Query, item: Callable[[Json], T], durable: str | None
    ) -> None:
        self._session = log.session
        self._call = Call("GET", log.path + path, nothing, query, retry_for=math.inf)
        self._commit_path = durable and f"{log.path}/cursors/{segment(durable)}/commit"
        self._make = item
        self._attempts = Attempts(log.session, self._call, 0)
        self._partial = bytearray()
        self._events: deque[bytes] = deque()
        self._next: tuple[T, str] | None = None  # an item and the position after it
        self._holder: str | None = None
        self._address: Address | None = None  # the gateway that knows the holder
        self._processed: str | None = None  # the position before the item that the user has
        self._committed: str | None = None
        self._commit_at = 0.0
        self._start: datetime | None = None  # a start in the future, which no position holds
        self.position: str | None = None  # after the last item that was taken
        self.ready = False  # the current connection delivers every later write
        self.closed = False

    def opening(self) -> Request:
        self._call.headers = {"Accept": "text/event-stream"}
        if self.position:
            self._call.headers["Last-Event-ID"] = self.position
        self._call.token = self._session.token()  # a holder's commits need the same one
        return self._attempts.request()

    def opened(self, response: Response) -> None:
        """Checks the response. If it is not a success, its body must have been read."""
        self._attempts.read(response)
        self._address = response.address
        if not response.headers.get("Content-Type", "").startswith("text/event-stream"):
            raise MargayError("protocol", f"{response.address.url} did not respond as a gateway")

    def receive(self, chunk: bytes | None) -> None:
        """Takes bytes of the response, or None at its end."""
        if chunk is None:
            raise MargayError("unavailable", "the gateway ended the response", retryable=True)
        # str.splitlines would also split at characters that JSON leaves raw, such as U+0085.
        searched = max(len(self._partial) - 1, 0)
        self._partial += chunk
        if (end := self._partial.rfind(b"\n\n", searched)) >= 0:
            self._events.extend(bytes(self._partial[:end]).split(b"\n\n"))
            del self._partial[: end + 2]

    def advance(self) -> bool:
        """Applies the next event, or returns false if none has arrived."""
        if not self._events:
            return False
        lines = (line.partition(b": ") for line in self._events.popleft().split(b"\n"))
        fields = {name: value for name, _, value in lines}
        position = fields[b"id"].decode() if b"id" in fields else self.position
        name = fields.get(b"event", b"message" if b"data" in fields else b"keepalive")
        if name == b"message":
            data = json.loads(fields[b"data"])
            if self._start is None or parse_time(data["append_time"]) >= self._start:
                self._next = self._make(data), position or ""
                return True
        if name == b"end":
            raise from_problem(json.loads(fields[b"data"]))
        if name == b"ready":
            self.ready = True
            data = json.loads(fields[b"data"])
            self._holder = data.get("holder")
            if "start_time" in data:
                self._start = parse_time(data["start_time"])
            self._attempts = Attempts(self._session, self._call, 0, self._address)
            if self.position is None:
                self._committed = position
        # A keepalive's position passes the records that the filters skipped.
        self.position = self._processed = position
        return True

    def take(self) -> T | None:
        """Returns the next item if there is one. The previous item then counts as processed."""
        self._processed = self.position
        if self._next is None:
            return None
        (item, self.position), self._next = self._next, None
        return item

    def must_commit(self) -> bool:
        """Counts the current item as processed, and reports whether that is yet to be stored."""
        if not self._commit_path:
            raise ValueError("commit: the subscription is not durable")
        if self.closed:
            raise MargayError("closed", "commit: the subscription has ended")
        self._processed = self.position
        self._commit_at = 0
        return self._processed != self._committed

    def due_commit(self, now: float) -> Call[None] | None:
        if now < self._commit_at or not (call := self._commit(0)):
            return None
        self._commit_at = now + _COMMIT_EVERY
        return call

    def close(self) -> Call[None] | None:
        """Ends the feed, and returns its last commit if it needs one."""
        call = None if self.closed else self._commit(_FINAL_COMMIT_FOR)
        self.closed = True
        return call

    def _commit(self, retry_for: float) -> Call[None] | None:
        position = self._processed
        if not self._commit_path or not self._holder or position == self._committed:
            return None

        def read(response: Response) -> None:
            nothing(response)
            self._committed = position

        query = [("position", position), ("holder", self._holder)]
        token = self._call.token
        call = Call("POST", self._commit_path, read, query, retry_for=retry_for, token=token)
        call.address = self._address
        return call

    def disconnected(self) -> None:
        """Forgets the connection. The next one resumes after the last event that was applied."""
        self.ready = False
        self._holder = None
        self._commit_at = 0
        self._partial.clear()
        self._events.clear()

    def pause(self, failure: MargayError | NetworkError) -> float:
        """Returns the time to wait before reconnecting, or raises the error that ends the feed."""
        self.disconnected()
        if isinstance(failure, MargayError) and failure.code == "no_longer_owner":
            failure.retryable = True  # the tail ended before its commit, and was not taken over
        try:
            pause = self._attempts.pause(failure, 0)
        except MargayError:
            self.closed = True
            raise
        if not isinstance(failure, Asked):
            logger.warning("reconnecting to %s: %r", self._call.path, failure)
        return pause


def watch(
    log: Log,
    /,
    prefix: Data | None = None,
    *,
    key: Data | None = None,
    pattern: str | None = None,
    snapshot: bool = True,
    start: str | None = None,
) -> Feed[Change]:
    """Iterates over the changes of the keys that one of `prefix`, `key` and `pattern` selects.

    With `snapshot`, it begins with a reset and the current entries. With `start`, it resumes after
    the `position` of an earlier watch instead. It reconnects by itself, and misses no change.
    """
    query = [
        ("prefix", optional_bytes(prefix)),
        ("key", optional_bytes(key)),
        ("pattern", pattern),
        ("snapshot", "true" if snapshot else None),
        ("from", start),
    ]
    return Feed(log, "/keys", query, Change, None)


def subscribe(
    log: Log,
    /,
    durable: str | None = None,
    *,
    start: str | None = None,
    key: Data | None = None,
    prefix: Data | None = None,
    pattern: str | None = None,
    skip_lost: bool = False,
) -> Feed[Record]:
    """Iterates over the stream's records, and reconnects without gaps or repeats.

    `start` is "latest", "earliest", an RFC 3339 time, an age such as "-15m", or a `position`. The
    default is "latest", or "earliest" with `durable`.

    With `durable`, the cluster stores the position under that name. A `position` in `start` always
    applies, and raises "bad_request" if it is before the stored one. Any other `start` applies only
    to a new name, and must not be in the future. A record counts as processed when the next one is
    requested. Commits happen during the iteration and on closing, so a crash repeats the last
    records. If another reader takes the name, the iteration raises "taken_over".

    If retention or a trim deletes the next records, the error is "out_of_range", also with
    `durable`. With `skip_lost`, the iteration continues, and the next record has a `gap`.
    """
    query = [
        ("from", start),
        ("key", optional_bytes(key)),
        ("prefix", optional_bytes(prefix)),
        ("pattern", pattern),
        ("durable", durable),
        ("exclusive", None if durable is None else "true"),
        ("skip_lost", "true" if skip_lost else None),
    ]
    return Feed(log, "/records", query, Record, durable)
