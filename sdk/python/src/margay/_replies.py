# SPDX-License-Identifier: Apache-2.0
"""The pushes and outcomes of calls, and the polls that callers share. It performs no I/O."""

from __future__ import annotations

import copy
import itertools
import math
import time
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Generic

from typing_extensions import TypedDict, Unpack

from . import _calls
from ._errors import CallError, MargayError, Seconds, from_problem, seconds
from ._groups import checked_id
from ._http import Response
from ._options import refuse_unknown
from ._session import Call, Session, T, check
from ._types import Ack, CallAck, Data, Json, Reply, Value

DEFAULT_TIMEOUT = 30.0  # seconds

_DEFAULT_KEEP = 60.0  # seconds
_MAX_IDS = 10_000  # the gateway's limit for a poll
_MAX_LONG_POLLS = 3
_LONG_WAIT = 10.0  # seconds
_SHORT_WAIT = 0.05  # seconds


class CallOptions(TypedDict, total=False):
    """The arguments of `Queue.call` that it shares with `Queue.push`."""

    key: Data | None
    headers: Mapping[str, Data] | None
    delay: Seconds | None
    ttl: Seconds | None
    priority: int
    shard_key: str | None
    idempotency_key: str | None
    keep_reply: Seconds | None
    reply_from: str | None


def limit_of(timeout: Seconds | None) -> float:
    """Returns a timeout in seconds."""
    if timeout is None:
        return math.inf
    if isinstance(timeout, str):
        raise TypeError(f"timeout {timeout!r}: want seconds or a timedelta")
    if not seconds(timeout) >= 0:
        raise ValueError(f"timeout {timeout!r}: want at least 0 seconds, or None")
    return seconds(timeout)


def push(log: _calls.Log, value: Value, limit: float, **options: Unpack[CallOptions]) -> Call[Ack]:
    """Returns the push of a call whose caller waits for `limit` seconds."""
    refuse_unknown("call", options, ["timeout", *CallOptions.__annotations__])
    if limit == 0:
        raise ValueError("call: the timeout is 0: to not wait, use push with keep_reply")
    if options.get("ttl") is None and limit < math.inf:
        options["ttl"] = max(limit, 1e-6)  # a shorter one would be sent as 0, which means none
    if options.get("keep_reply") is None:
        options["keep_reply"] = _DEFAULT_KEEP
    return _calls.publish(log, value, **options)


def ticket(ack: Ack) -> str:
    """Returns the name under which a poll asks for a call."""
    return f"{ack.id}@{ack.generation}" if isinstance(ack, CallAck) else ack.id


def get(log: _calls.Log, id: str) -> Call[Json]:
    """Returns the request for an outcome that does not wait."""

    def read(response: Response) -> Json:
        return dict(check(response).json())

    return Call("GET", f"{log.path}/messages/{checked_id(id)}/reply", read, needs="calls")


def reply_of(outcome: Json) -> Reply:
    """Returns an outcome's reply, or raises its error."""
    if "error" in outcome:
        raise from_problem(outcome["error"])
    id, state, reason = outcome["id"], outcome["state"], outcome.get("reason", "")
    if state in ("replied", "acked"):
        return Reply(outcome)
    what = {
        "pending": "has no reply yet, and may still run",
        "expired": "expired",
        "failed": "failed in its last attempt",
    }.get(state, f"was {state}")
    code = "timeout" if state in ("pending", "expired") else "conflict"
    raise CallError(code, f"call {id} {what}{reason and ': '}{reason}", id, state, reason)


def unfinished(id: str, cause: MargayError) -> MargayError:
    """Returns the error of a stored call, so that its caller learns the id of a pending one."""
    if isinstance(cause, CallError) or "id" in cause.details:  # no outcome is kept
        return cause
    return CallError(cause.code, f"call {id} is stored, but its wait failed: {cause.message}", id)


class Waiter(Generic[T]):
    """One caller, and the signal by which it waits."""

    def __init__(self, id: str, deadline: float, signal: T) -> None:
        message, at, generation = id.partition("@")
        shard, _, offset = checked_id(message).partition("/")
        if int(shard) >= 1 << 32 or int(offset) >= 1 << 64:  # it would fail the others' poll
            raise ValueError(f"message id {id!r} is out of range")
        message = f"{int(shard)}/{int(offset)}"  # as the gateway returns it
        self.id = message + at + generation
        self.deadline = deadline
        self.signal = signal
        self.outcome: Json | Exception = {"id": message, "state": "pending"}

    def time_left(self) -> float:
        return max(self.deadline - time.monotonic(), 0)

    def needs_token(self, session: Session, token: str) -> bool:
        """Reports whether the wait has outlasted its token, and there is a newer one."""
        expired = isinstance(self.outcome, MargayError) and self.outcome.code == "unauthenticated"
        return expired and session.token() != token

    def result(self) -> Reply:
        if isinstance(self.outcome, MargayError):
            error = copy.copy(self.outcome)  # other callers have the same one
            error.may_have_happened = False  # a poll writes nothing
            raise error from self.outcome.__cause__
        if isinstance(self.outcome, Exception):
            raise self.outcome
        return reply_of(self.outcome)


@dataclass
class Poll:
    call: Call[dict[str, Json]]  # returns outcomes by id
    ids: list[str]
    short: bool


class Polls(Generic[T]):
    """The callers that wait with one queue and credential. It is not safe for concurrent use.

    A poll names its ids when it starts, so a later caller needs another. After _MAX_LONG_POLLS, one
    short poll at a time serves all further callers. No poll starts meanwhile, so that the ids of
    those that return are merged into one.
    """

    def __init__(self, log: _calls.Log, token: str) -> None:
        self._path = log.path + "/replies"
        self._token = token
        self._long_wait = min(_LONG_WAIT, log.session.config.timeout / 2)
        self.waiters: dict[str, list[Waiter[T]]] = {}
        self._unasked: dict[str, None] = {}  # the ids that no poll has, oldest first
        self._long = 0
        self._short = False

    @property
    def unused(self) -> bool:
        return not self.waiters and not self._long and not self._short

    def add(self, waiter: Waiter[T]) -> None:
        if waiter.id not in self.waiters:
            self._unasked[waiter.id] = None
        self.waiters.setdefault(waiter.id, []).append(waiter)

    def remove(self, waiter: Waiter[T]) -> None:
        if waiter in (others := self.waiters.get(waiter.id, [])):
            others.remove(waiter)
            if not others:
                del self.waiters[waiter.id]
                self._unasked.pop(waiter.id, None)

    def take(self) -> Poll | None:
        """Returns a poll that may start. Pass its result or its exception to `done`."""
        if self._short or not self._unasked:
            return None
        ids = list(itertools.islice(self._unasked, _MAX_IDS))
        for id in ids:
            del self._unasked[id]
        if self._long < _MAX_LONG_POLLS:
            self._long += 1
            last = max(waiter.deadline for id in ids for waiter in self.waiters[id])
            wait = min(max(last - time.monotonic(), _SHORT_WAIT), self._long_wait)
        else:
            self._short = True
            wait = _SHORT_WAIT
        call = _calls.post_json(self._path, {"ids": ids}, _read_outcomes)
        call.query = [("wait", f"{wait:.3f}s")]
        call.token = self._token
        call.needs = "calls"
        return Poll(call, ids, self._short)

    def done(self, poll: Poll, result: Mapping[str, Json] | Exception) -> list[Waiter[T]]:
        """Returns the waiters that now have an outcome."""
        if poll.short:
            self._short = False
        else:
            self._long -= 1
        ended = []
        for id in poll.ids:
            outcome = result if isinstance(result, Exception) else result.get(id)
            if outcome is not None:
                self._unasked.pop(id, None)  # a caller may have left, and another come
                for waiter in self.waiters.pop(id, ()):
                    waiter.outcome = outcome
                    ended.append(waiter)
            elif id in self.waiters:
                self._unasked[id] = None
        return ended


def _read_outcomes(response: Response) -> dict[str, Json]:
    return {
        f"{item['id']}@{item['generation']}" if "generation" in item else item["id"]: item
        for item in check(response).json()["items"]
    }
