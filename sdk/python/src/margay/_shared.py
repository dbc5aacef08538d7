# SPDX-License-Identifier: Apache-2.0
"""Requests that concurrent publishes to a log share. It performs no I/O.

Each record keeps its own sequence and result. A shared request is sent once; a record that it does
not store continues in a request of its own.
"""

from __future__ import annotations

import copy
import time
from collections import deque
from dataclasses import dataclass, field, replace
from typing import Any, Generic

from ._errors import MargayError
from ._http import Response
from ._producers import Producers
from ._session import Call, Session, T, Write, check
from ._types import Ack

MAX_REQUESTS = 4  # in flight for a log; further records wait, and so form larger requests
PATIENCE = 0.1  # seconds; then they stop waiting, because those requests may be stalled
_MAX_RECORDS = 128  # the span of sequences that a producer may have in flight
_MAX_BYTES = 1 << 20


class Waiting(Generic[T]):
    """A record, and the signal by which its caller waits."""

    __slots__ = ("_began", "ack", "call", "error", "key", "refused", "signal", "taken", "write")

    def __init__(self, call: Call[Any], signal: T) -> None:
        assert call.write
        self.call = call  # stores the record alone
        self.write = call.write
        self.signal = signal
        self.taken = False  # by a request, or abandoned by its caller
        self.ack: Ack | None = None
        # Repeats the record. A refused one keeps it, because a proxy may have repeated the request,
        # and passed on only the second response.
        self.key: str | None = None
        self.refused = False
        self.error: MargayError | None = None  # of the whole request
        self._began = time.monotonic()

    def alone(self, session: Session) -> Call[Any]:
        """Returns the call that continues a record without an ack, or raises if its time is up."""
        left = max(session.config.retry_for - (time.monotonic() - self._began), 0)
        if self.error and not self.refused and not left:
            error = copy.copy(self.error)
            error.idempotency_key = self.key
            raise error from self.error.__cause__
        write = Write(self.write.log, self.key, refused=self.refused)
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
            if not record.taken:
                record.taken = True
                records.append(record)
                size += len(record.write.line)
        return records


class Shared:
    """One request. Its records count as in doubt until its response or `failed` says otherwise."""

    def __init__(self, producers: Producers, token: str, records: list[Waiting[T]]) -> None:
        self._producers = producers
        self._records: list[Waiting[Any]] = records
        self._log = records[0].write.log
        self._producer = producers.acquire()
        first = producers.identify(self._producer, self._log, len(records))
        for later, record in enumerate(records):
            record.key = first.key(later)
        sequences = ",".join(map(str, range(first.sequence, first.sequence + len(records))))
        self.call = Call(
            "POST",
            f"{records[0].call.path}?each=true&shards={first.shards}&sequence={sequences}",
            self._read,
            body=b"\n".join([record.write.line for record in records]),
            headers={"Content-Type": "application/x-ndjson", "Idempotency-Key": first.secret},
            retry_for=0,
            token=token,
        )

    def _read(self, response: Response) -> None:
        self._producers.learn(self._log, response)
        settled = True
        for record, result in zip(self._records, check(response).json()["results"], strict=True):
            if "error" not in result:
                record.ack = Ack(result["shard"], result["offset"], result["duplicate"])
            elif result["error"]["class"] == "fatal":
                record.key = None
            else:
                record.refused, settled = result["error"]["class"] == "refused", False
        if settled:
            self._producers.release(self._producer)

    def failed(self, error: Exception) -> None:
        """Notes the failure. Each caller meets any other exception again, in its own request."""
        if isinstance(error, MargayError):
            for record in self._records:
                record.error, record.refused = error, not error.may_have_happened
