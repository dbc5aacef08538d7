# SPDX-License-Identifier: Apache-2.0
"""Numbers writes, so that each is stored once despite retries. It performs no I/O.

A shard stores each sequence of a producer once. A producer is a random secret, and serves one
request at a time, so a client has as many as it has had requests in flight.
"""

from __future__ import annotations

import re
import secrets
import time
from dataclasses import dataclass, field, replace
from typing import Generic

from ._errors import MargayError
from ._fork import process
from ._http import Response
from ._session import Call, T

# Copies of a machine's snapshot would number different writes alike, so idle producers are dropped.
_MAX_IDLE = 30.0
_MAX_GROWN_LOGS = 1024
_REPEAT_KEY = re.compile(r"margay:([0-9a-f]{32}):(\d+):(\d+):(\d+)")


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


@dataclass
class Producer:
    secret: str = field(default_factory=lambda: secrets.token_hex(16))
    owner: tuple[int, int] = field(default_factory=process)
    next: int = 1
    last_used: float = 0


@dataclass
class Identity:
    """What must stay the same in all attempts of a write, once one of them may be stored."""

    secret: str
    sequence: int
    shards: int  # shard count that places the write, or 0 for the log's original count
    since: int  # when that attempt began, in Unix milliseconds
    doubt: int = 0  # value sent with the latest attempt, in milliseconds

    def next_doubt(self, in_doubt: bool, shards: int) -> str | None:
        """Begins an attempt, and returns its `doubt`. `shards` is the log's latest number.

        A shard fences the attempts with a lower doubt, so it must rise once it has been sent.
        """
        if not in_doubt and not self.doubt:
            self.shards = shards
            self.since = _now_ms()
            return None
        self.doubt = max(_now_ms() - self.since, self.doubt + 1)
        return f"{self.doubt}ms"

    def key(self, later: int = 0) -> str:
        """Returns the idempotency key that repeats this write, or a later one of its request."""
        since = min(self.since, _now_ms() - self.doubt - 1)  # the repeat's doubt must be higher
        return f"margay:{self.secret}:{self.sequence + later}:{self.shards}:{since}"


class Producers:
    """A client's producers. Its lists and dicts change atomically, so threads need no lock."""

    def __init__(self, deduplicate: bool) -> None:
        self.deduplicate = deduplicate  # whether writes without an idempotency key get a sequence
        self._free: list[Producer] = []  # the most recently used is last
        self._shards: dict[str, int] = {}  # shard counts of the logs that have grown, by path

    def acquire(self) -> Producer:
        """Returns a producer for one request. Release it, unless a write of it stays in doubt."""
        while True:
            try:
                producer = self._free.pop()
            except IndexError:
                return Producer()
            # A parent's producer would make the shard take this process's writes for repeats.
            if producer.owner == process() and abs(time.time() - producer.last_used) < _MAX_IDLE:
                return producer

    def release(self, producer: Producer) -> None:
        producer.last_used = time.time()
        self._free.append(producer)

    def identify(self, producer: Producer, log: str, count: int) -> Identity:
        """Numbers a producer's next writes to a log, and returns the identity of the first."""
        producer.next += count
        return Identity(producer.secret, producer.next - count, self.shards(log), _now_ms())

    def shards(self, log: str) -> int:
        return self._shards.get(log, 0)

    def learn(self, log: str, response: Response) -> None:
        """Notes the number of shards, if a gateway has refused a write for using another."""
        if (shards := response.headers.get("Margay-Shards", "")).isdecimal():
            if len(self._shards) >= _MAX_GROWN_LOGS:
                self._shards.clear()
            self._shards[log] = int(shards)


class Sending(Generic[T]):
    """A write in a request of its own. Send `call` until `failed` raises or it succeeds."""

    def __init__(self, producers: Producers, call: Call[T]) -> None:
        assert call.write
        self._producers = producers
        self._plain = call
        self._log = call.write.log
        self._producer: Producer | None = None
        self._identity: Identity | None = None
        self._own_key: str | None = None  # the user's, if the write also has a sequence
        self.call: Call[T]
        key = call.write.key
        if key is not None and (repeat := _REPEAT_KEY.fullmatch(key)):
            doubt = 0 if call.write.refused else 1
            self._number(Identity(repeat[1], int(repeat[2]), int(repeat[3]), int(repeat[4]), doubt))
            self.call.in_doubt = call.write.in_doubt
        elif key is None and producers.deduplicate:
            self._producer = producers.acquire()
            self._number(producers.identify(self._producer, self._log, 1))
        elif key is not None and self._gains_by_sequence():
            self._own_key = key
            self._producer = producers.acquire()
            self._number(producers.identify(self._producer, self._log, 1))
        elif key is None:
            self.call = replace(call, repeatable=False)
        else:
            self.call = self._with_key(key)

    def _gains_by_sequence(self) -> bool:
        """Reports whether a write with the user's key is numbered too, to fence its refusal."""
        conditional = "If-Match" in self._plain.headers or "If-None-Match" in self._plain.headers
        return conditional and self._producers.deduplicate

    def _with_key(self, key: str) -> Call[T]:
        return replace(self._plain, headers={**self._plain.headers, "Idempotency-Key": key})

    def _number(self, identity: Identity) -> None:
        def prepare(in_doubt: bool) -> None:
            doubt = identity.next_doubt(in_doubt, self._producers.shards(self._log))
            numbers = [("sequence", identity.sequence), ("shards", identity.shards or None)]
            self.call.query = [
                *self._plain.query,
                *numbers,
                ("doubt", doubt),
                ("dedup_key", self._own_key),
            ]

        def read(response: Response) -> T:
            self._producers.learn(self._log, response)
            return self._plain.read(response)

        self._identity = identity
        self.call = self._with_key(identity.secret)
        self.call.prepare = prepare
        self.call.read = read

    def succeeded(self, result: T) -> T:
        if self._producer:
            self._producers.release(self._producer)
        return result

    def failed(self, error: MargayError) -> None:
        """Raises the error, unless the write must be sent again without a sequence."""
        if self._identity is None:
            raise error
        if self._own_key is not None:
            self._drop_sequence(self._own_key, error)
            return
        if error.may_have_happened:
            error.idempotency_key = self._identity.key()
            raise error
        if self._producer:
            self._producers.release(self._producer)
        self._producer = self._identity = None
        error.idempotency_key = secrets.token_hex(16)  # nothing is stored, so any key will do
        raise error

    def _drop_sequence(self, key: str, error: MargayError) -> None:
        """Like `failed`, for a write that the user's key makes safe to repeat in any form."""
        if self._producer and not error.may_have_happened:
            self._producers.release(self._producer)
        self._producer = self._identity = None
        error.idempotency_key = key
        if error.code not in ("out_of_order", "producers_full"):
            raise error
        self.call = self._with_key(key)
        self.call.in_doubt = error.may_have_happened
