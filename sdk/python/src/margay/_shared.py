# SPDX-License-Identifier: Apache-2.0
"""Requests that concurrent publishes or puts to a log share. It performs no I/O.

Each record keeps its own sequence and result. The asyncio client repeats a shared request during
an outage. Otherwise, a record that it does not store continues in a request of its own.
"""

from __future__ import annotations

import contextlib
import copy
import secrets
import time
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Any, Generic

from ._errors import MargayError, is_outage
from ._http import Response
from ._producers import Identity, Producers
from ._session import Call, Session, T, Write, check
from ._types import Json

MAX_REQUESTS = 4  # in flight for a log; further records wait, and so form larger requests
PATIENCE = 0.1  # seconds; then they stop waiting, because those requests may be stalled
_MAX_RECORDS = 128  # the span of sequences that a producer may have in flight
_MAX_BYTES = 1 << 20


class Puts:
    """A client's unfinished puts. Its set changes atomically, so threads need no lock."""

    def __init__(self) -> None:
        self._unfinished: set[int] = set()  # the ids of their calls

    @contextlib.contextmanager
    def sending(self, call: Call[Any]) -> Iterator[None]:
        """Counts a put. One that starts while there is none takes the cheaper, lone request."""
        assert call.write
        if not self._unfinished:
            call.write.line = b""
        self._unfinished.add(id(call))
        try:
            yield
        finally:
            self._unfinished.discard(id(call))


class Waiting(Generic[T]):
    """A record, and the signal by which its caller waits."""

    def __init__(self, call: Call[Any], signal: T) -> None:
        assert call.write
        self.call = call  # stores the record alone
        self.write = call.write
        self.signal = signal
        self.taken = False  # by a request
        self.abandoned = False  # by its caller, so it is not sent again
        self.ack: Json | None = None  # the result of its line, once it is stored
        # A refused record keeps its sequence, because a proxy may have repeated the request, and
        # passed on only the second response.
        self.first: Identity | None = None  # identity of its first request
        self.index = 0  # in that request
        self.in_doubt = True
        self.error: MargayError | None = None  # error of the whole request
        self.exhausted = False  # the request has used up the record's retries
        self._began = time.monotonic()

    def line(self) -> bytes:
        """Returns the record's line for an attempt that begins now."""
        if not self.call.reply_within:
            return self.write.line
        remaining = self.call.reply_within.remaining().encode()
        return b'%s,"reply_within":"%s"}' % (self.write.line.removesuffix(b"}"), remaining)

    def time_left(self, session: Session) -> float:
        limit = session.config.retry_for if self.call.retry_for is None else self.call.retry_for
        return max(limit - (time.monotonic() - self._began), 0)

    def alone(self, session: Session) -> Call[Any]:
        """Returns the call that continues a record without an ack, or raises if its time is up."""
        left, first = self.time_left(session), self.first
        key = first.key(self.index) if first else None
        if self.error and (self.exhausted or (self.in_doubt and not left)):
            error = copy.copy(self.error)
            error.idempotency_key = key if self.in_doubt else secrets.token_hex(16)
            raise error from self.error.__cause__
        refused = not self.in_doubt and not (first and first.doubt)
        write = Write(self.write.log, key, refused=refused, in_doubt=self.in_doubt)
        return replace(self.call, retry_for=left, write=write)


@dataclass
class Backlog(Generic[T]):
    """The records for one log and credential. It exists while any is waiting or in flight."""

    token: str
    waiting: deque[Waiting[T]] = field(default_factory=deque)
    requests: int = 0

    def take(self) -> list[Waiting[T]]:
        """Removes the records of one request."""
        records: list[Waiting[T]] = []
        size = 0
        while self.waiting and len(records) < _MAX_RECORDS and size < _MAX_BYTES:
            record = self.waiting.popleft()
            if not record.abandoned:
                record.taken = True
                records.append(record)
                size += len(record.write.line)
        return records


class Shared:
    """One request. Its records count as in doubt until its response or `failed` says otherwise.

    If `retry_for` is None, it leaves the retries to each record, even in an outage.
    """

    def __init__(
        self,
        producers: Producers,
        token: str,
        records: list[Waiting[T]],
        retry_for: float | None = None,
    ) -> None:
        self._producers = producers
        self._records: list[Waiting[Any]] = records
        self._log = records[0].write.log
        self._path = records[0].write.route
        self._producer = producers.acquire()
        self._first = producers.identify(self._producer, self._log, len(records))
        self._owns_retries = retry_for is not None
        self._in_doubt = False  # before the current attempt
        for index, record in enumerate(records):
            record.index = index
            record.first = self._first
        self.call = Call(
            "POST",
            self._path,
            self._read,
            headers={"Content-Type": "application/x-ndjson", "Idempotency-Key": self._first.secret},
            retry_for=retry_for or 0,
            token=token,
            prepare=self._prepare,
            outages_only=True,  # any other failure may be due to one of the records
        )

    def _prepare(self, in_doubt: bool) -> None:
        first = self._first
        records = self._records = [record for record in self._records if not record.abandoned]
        if not records:
            raise MargayError("cancelled", "every caller has left")
        self._in_doubt = in_doubt
        self.call.body = b"\n".join([record.line() for record in records])
        doubt = first.next_doubt(in_doubt, self._producers.shards(self._log))
        sequences = ",".join([str(first.sequence + record.index) for record in records])
        self.call.path = f"{self._path}?each=true&shards={first.shards}&sequence={sequences}"
        if doubt:
            self.call.path += f"&doubt={doubt}"

    def _read(self, response: Response) -> None:
        self._producers.learn(self._log, response)
        for record, result in zip(self._records, check(response).json()["results"], strict=True):
            if (error := result.get("error")) is None:
                record.ack = result
            elif error["class"] != "unknown" and (error.get("fenced") or not self._in_doubt):
                record.in_doubt = False
                if error["class"] == "fatal":
                    record.first = None
        if all(record.ack or not record.first for record in self._records):
            self._producers.release(self._producer)

    def failed(self, error: Exception) -> None:
        """Notes the failure. Each caller meets any other exception again, in its own request."""
        if isinstance(error, MargayError):
            for record in self._records:
                record.error = error
                record.in_doubt = error.may_have_happened
                record.exhausted = self._owns_retries and is_outage(error)
