# SPDX-License-Identifier: Apache-2.0
"""The pushes and outcomes of calls, and the polls that callers share. It performs no I/O."""

from __future__ import annotations

import copy
import itertools
import math
import re
import time
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Generic

from typing_extensions import TypedDict, Unpack

from . import _calls
from ._errors import CallError, MargayError, Seconds, from_problem, seconds
from ._http import Response
from ._options import refuse_unknown
from ._session import Call, Session, T, check
from ._types import Ack, Data, Json, Reply, Value

DEFAULT_TIMEOUT = 30.0  # seconds

_DEFAULT_KEEP = 60.0  # seconds
_MAX_TICKETS = 10_000  # the gateway's limit for a poll
_MAX_LONG_POLLS = 3
_LONG_WAIT = 10.0  # seconds
_SHORT_WAIT = 0.05  # seconds
_MAX_PROBE_LEAD = 0.5  # seconds
# It is strict, because a ticket that the gateway cannot parse would fail the poll of the others.
_NUMBER = "(0|[1-9][0-9]{0,18})"
_TICKET = re.compile(f"(0|[1-9][0-9]{{0,8}})/{_NUMBER}@(any|{_NUMBER}-[0-9a-f]{{8}})")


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
        ttl = max(limit, 1e-6)  # a shorter one would be sent as 0, which means none
        options["ttl"] = _calls.Deadline(ttl)
    if options.get("keep_reply") is None:
        options["keep_reply"] = _DEFAULT_KEEP
    return _calls.publish(log, value, **options)


def checked_ticket(ticket: str) -> str:
    if not isinstance(ticket, str) or not _TICKET.fullmatch(ticket):
        raise ValueError(f"ticket {ticket!r}: want the `ticket` of a call's push or of a CallError")
    return ticket


def get(log: _calls.Log, ticket: str) -> Call[Json]:
    """Returns the request for an outcome that does not wait."""

    def read(response: Response) -> Json:
        return dict(check(response).json())

    return Call("GET", log.path + "/reply", read, [("ticket", ticket)])


def reply_of(outcome: Json) -> Reply:
    """Returns an outcome's reply, or raises its error."""
    if "error" in outcome:
        raise from_problem(outcome["error"])
    ticket, state, reason = outcome["ticket"], outcome["state"], outcome.get("reason", "")
    if state in ("replied", "acked"):
        return Reply(outcome)
    if error := outcome.get("error_reply"):
        message = f"call {ticket} failed: {reason}"
        raise CallError("conflict", message, ticket, "error", error["message"], error["type"])
    what = {
        "pending": "has no reply yet, and may still run",
        "expired": "expired",
        "failed": "failed in its last attempt",
    }.get(state, f"was {state}")
    late = state in ("pending", "expired")
    if reason:
        what += f"; its last attempt failed: {reason}" if late else f": {reason}"
    code = "timeout" if late else "conflict"
    raise CallError(code, f"call {ticket} {what}", ticket, state, reason)


def unfinished(ticket: str, cause: MargayError) -> MargayError:
    """Returns the error of a stored call, with the ticket of a pending one."""
    if isinstance(cause, CallError) or "ticket" in cause.details:  # no outcome is kept
        return cause
    return CallError(
        cause.code, f"call {ticket} is stored, but its wait failed: {cause.message}", ticket
    )


class Waiter(Generic[T]):
    """One caller, and the signal by which it waits."""

    def __init__(self, ticket: str, deadline: float, signal: T) -> None:
        self.ticket = ticket
        self.deadline = deadline
        self.signal = signal
        self.outcome: Json | Exception = {"ticket": ticket, "state": "pending"}

    def time_left(self) -> float:
        return max(self.deadline - time.monotonic(), 0)

    def time_to_probe(self) -> float:
        """Returns the seconds until `Polls.probe` is due."""
        left = self.time_left()
        return left - min(left / 8, _MAX_PROBE_LEAD)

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
    call: Call[dict[str, Json]]  # returns outcomes by ticket
    tickets: list[str]
    short: bool
    probe: bool = False


class Polls(Generic[T]):
    """The callers that wait with one queue and credential. It is not safe for concurrent use.

    A poll names its tickets when it starts, so a later caller needs another. After _MAX_LONG_POLLS,
    one short poll at a time serves all further callers. No poll starts meanwhile, so that the
    tickets of those that return are merged into one.

    A call expires just after its caller has left, so its outcome would have its last error too
    late. Shortly before, a probe asks for that error. Probes run one at a time.
    """

    def __init__(self, log: _calls.Log, token: str) -> None:
        self._log = log
        self._path = log.path + "/replies"
        self._token = token
        self._long_wait = min(_LONG_WAIT, log.session.config.timeout / 2)
        self.waiters: dict[str, list[Waiter[T]]] = {}
        self._unasked: dict[str, None] = {}  # the tickets that no poll has, oldest first
        self._long = 0
        self._short = False
        self._unprobed: deque[str] = deque()  # tickets
        self._probing = False

    @property
    def unused(self) -> bool:
        return not self.waiters and not self._long and not self._short and not self._probing

    def add(self, waiter: Waiter[T]) -> None:
        if waiter.ticket not in self.waiters:
            self._unasked[waiter.ticket] = None
        self.waiters.setdefault(waiter.ticket, []).append(waiter)

    def remove(self, waiter: Waiter[T]) -> None:
        if waiter in (others := self.waiters.get(waiter.ticket, [])):
            others.remove(waiter)
            if not others:
                del self.waiters[waiter.ticket]
                self._unasked.pop(waiter.ticket, None)

    def probe(self, waiter: Waiter[T]) -> None:
        self._unprobed.append(waiter.ticket)

    def _take_probe(self) -> Poll | None:
        while self._unprobed and not self._probing:
            if (ticket := self._unprobed.popleft()) in self.waiters:
                self._probing = True
                query = [("ticket", ticket)]
                call = Call("GET", self._log.path + "/reply", _read_outcome, query, retry_for=0)
                call.token = self._token
                return Poll(call, [ticket], short=False, probe=True)
        return None

    def _probed(self, ticket: str, result: Mapping[str, Json] | Exception) -> None:
        """Notes a pending call's last error. Any other result is left to the polls."""
        self._probing = False
        outcome = None if isinstance(result, Exception) else result.get(ticket)
        if outcome and outcome["state"] in ("pending", "expired"):
            for waiter in self.waiters.get(ticket, ()):
                waiter.outcome = outcome

    def take(self) -> Poll | None:
        """Returns a poll that may start. Pass its result or its exception to `done`."""
        if probe := self._take_probe():
            return probe
        if self._short or not self._unasked:
            return None
        tickets = list(itertools.islice(self._unasked, _MAX_TICKETS))
        for ticket in tickets:
            del self._unasked[ticket]
        if self._long < _MAX_LONG_POLLS:
            self._long += 1
            last = max(waiter.deadline for ticket in tickets for waiter in self.waiters[ticket])
            wait = min(max(last - time.monotonic(), _SHORT_WAIT), self._long_wait)
        else:
            self._short = True
            wait = _SHORT_WAIT
        call = _calls.post_json(self._path, {"tickets": tickets}, _read_outcomes)
        call.query = [("wait", f"{wait:.3f}s")]
        call.token = self._token
        return Poll(call, tickets, self._short)

    def done(self, poll: Poll, result: Mapping[str, Json] | Exception) -> list[Waiter[T]]:
        """Returns the waiters that now have an outcome."""
        if poll.probe:
            self._probed(poll.tickets[0], result)
            return []
        if poll.short:
            self._short = False
        else:
            self._long -= 1
        ended = []
        for ticket in poll.tickets:
            outcome = result if isinstance(result, Exception) else result.get(ticket)
            if outcome is not None:
                self._unasked.pop(ticket, None)  # a caller may have left, and another come
                for waiter in self.waiters.pop(ticket, ()):
                    waiter.outcome = outcome
                    ended.append(waiter)
            elif ticket in self.waiters:
                self._unasked[ticket] = None
        return ended


def _read_outcome(response: Response) -> dict[str, Json]:
    outcome = check(response).json()
    return {outcome["ticket"]: outcome}


def _read_outcomes(response: Response) -> dict[str, Json]:
    return {item["ticket"]: item for item in check(response).json()["items"]}
