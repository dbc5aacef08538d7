# SPDX-License-Identifier: Apache-2.0
"""A worker's decisions: what to receive, extend, release and settle. It performs no I/O."""

from __future__ import annotations

import functools
import itertools
import math
import os
import secrets
import socket
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from logging import ERROR, WARNING
from typing import Any, NamedTuple

from . import _trace
from ._attempts import backoff
from ._calls import Log, post_json
from ._errors import MargayError, Seconds, from_response
from ._handlers import FAILED, LOST, RELEASE, Outcome
from ._http import Address, Response
from ._keep_alive import KeepAlive
from ._prefetch import PREFETCH, Prefetch
from ._rate import Rate
from ._session import Call, Query, check
from ._starts import StartWindow
from ._time_limit import TimeLimit
from ._types import Json, Message
from ._worker_log import DeadLetters, WorkerLog

_MAX_BATCH = 1000  # the gateway's limit for a receive and for a settlement
_MAX_IN_FLIGHT = 4  # most concurrent requests that settle, and likewise that extend
_MAX_REPLIES = 4 << 20  # characters of the replies in a settlement; half of the gateway's limit
_MAX_NAME = 64  # bytes of a worker's name
MAX_REQUESTS = 2 * _MAX_IN_FLIGHT + 3  # with a receive, a keep-alive and a query for max_attempts

# Times are in seconds.
DEFAULT_GRACE = 25.0  # it ends before the 30 s that Kubernetes allows a pod
# A message that was fetched ahead stays claimed while all handlers are busy, although another
# worker may be idle. So the worker releases it once it has waited this long for a handler.
_MAX_IDLE = 1.0
# A receive asks for no more than the link has carried in this time, or between two extensions if
# that is less. A claim cannot be extended while its message is in transit.
_MAX_TRANSFER = 1.0
# While a settlement is in flight, new results wait up to this long to share the next request.
_SETTLE_LINGER = 0.05
# How long a failed settlement is retried. Unless the worker is stopping, it is then sent again for
# as long as its claims can last, because an expiry would cost each message an attempt.
_SETTLE_FOR = 10.0
# A busy worker stops receiving while a suspect waits, but another worker may take that suspect. So
# it checks again after this time.
_SUSPECT_POLL = 1.0
# A stopping worker waits for its receive. If it aborted that, the messages in the response would
# stay claimed and lose an attempt.
_RECEIVE_WAIT = "1s"

_DELETED = "the group was deleted while this worker ran, so messages may have been missed"


@dataclass(slots=True, eq=False)
class Claim:
    message: Message
    receipt: str
    gateway: Address  # the only one that knows the receipt
    received: float
    extend_at: float
    extend_every: float
    expires: float  # when the message's TTL or its call's deadline ends
    started: float = 0
    cancel: Callable[[], object] | None = (
        None  # interrupts the running handler, if that is possible
    )
    timed_out: bool = False
    stale: bool = False  # it may have expired in transit, so it runs only after an extension
    prefetched: bool = False  # the broker must confirm its start, by an extension, before it runs
    on_demand: bool = False  # it must not risk its attempt before a runner is free

    @property
    def start_by(self) -> float:
        """When it is too late to start. After a stall, another worker may have the message."""
        return min(self.expires, self.received + 2 * self.extend_every)


class Result(NamedTuple):
    """A settlement that is not confirmed yet."""

    gateway: Address
    item: Json
    until: float  # when its claim has ended for certain
    message_id: str
    attempt: int


@dataclass
class Job:
    """A call to send. Pass its result or its exception, and the time, to `done`."""

    call: Call[Any]
    done: Callable[[Any, float], None]


class Work:
    """The state of one worker. Only `stop` is safe for concurrent use.

    Runners loop over `take` and `finish`. A dispatcher sends the jobs from `due` concurrently,
    until `finished`. It calls `due` again at `wake_at`, after a job is done, after `stop`, and
    if `finish` returns true.

    A suspect, a message that may be crashing its workers, runs alone:

    1. A receive says whether the worker is busy, and the gateway then withholds suspects.
    2. If one is waiting, the worker stops receiving until it is idle, or for _SUSPECT_POLL.
    3. An idle worker gets the suspect as the only message, and receives no more until it is idle.

    A crash costs an attempt of exactly the messages that the broker knows as started:

    1. A receive says how many more messages fit in the start window. The others arrive prefetched.
    2. A prefetched message runs only after an extension, which the worker sends with its results
       once the message is in the window. No other extension may include it.
    3. For a message on demand, the worker sends that extension only if a runner is free. The
       runner then starts nothing else until the message's settlement has had a response.
    4. While jobs are on demand, the worker fetches a successor for each runner. One request then
       settles a job and starts the next.

    A throttle counts the messages that workers hold, and the times of their deliveries. So while a
    group has one, the worker holds no message for which it has no free runner.
    """

    def __init__(
        self,
        log: Log,
        group: str,
        concurrency: int,
        create_group: bool,
        rate: float | None,
        name: str | None,
        time_limit: Seconds | None,
    ) -> None:
        if not isinstance(concurrency, int) or concurrency < 1:
            raise ValueError(f"concurrency {concurrency!r}: want at least 1")
        if name is not None and not (isinstance(name, str) and 0 < len(name.encode()) <= _MAX_NAME):
            raise ValueError(f"name {name!r}: want a text of 1 to {_MAX_NAME} bytes")
        # Settings would count as true, and the group would get every message despite their filter.
        if isinstance(create_group, Mapping):
            raise TypeError("create_group: want True or False: pass settings to Queue.create_group")
        self.concurrency = concurrency
        self.span = functools.partial(_trace.processing, log.given_name, group)
        self.log = WorkerLog(log.given_name, group)
        self._dead = DeadLetters(log.group(group), self.log)
        self._name = name
        self.error: BaseException | None = None  # why the worker stopped by itself
        self.failing = False  # an exception stopped it, so abandoned handlers use an attempt
        self.wake_at = math.inf
        self._session = log.session
        self._path = log.group(group)
        self._create = create_group
        self._rate = None if rate is None else Rate(rate)
        self._limit = None if time_limit is None else TimeLimit[Claim](time_limit)
        self._permits = 0  # with a rate, the waiting messages that may start
        self._claims: dict[str, Claim] = {}  # waiting or running, by receipt
        self._waiting: deque[Claim] = deque()
        self._unasked: set[Claim] = set()  # prefetched, with no extension in flight
        self._unconfirmed: set[str] = set()  # receipts of finished messages that were on demand
        self._successors = False  # whether step 4 applies
        self._throttled = False  # the latest messages came from a group with a throttle
        self._running = 0
        self._stale = 0  # claims that wait for an extension
        self._results: list[Result] = []
        self._paused_until = 0.0  # for a suspect; being idle ends the pause
        self._settled_at = self._receive_at = 0.0
        self._extend_at = self._abandon_at = math.inf
        self._settling = self._extending = self._failures = 0
        self._started = self._receiving = self._woken = self.stopping = False
        self._batch = _MAX_BATCH  # the most messages to ask for; see _MAX_TRANSFER
        self._prefetch = Prefetch(concurrency)
        self._window = StartWindow(concurrency)
        self._keep_alive = KeepAlive(self._path)
        self._joined = False  # a receive has succeeded, so the group has existed
        # Receives share a key until one succeeds, so the gateway releases what the others got.
        self._retry_key = ""
        self._retries = itertools.count()

    @property
    def waiting(self) -> int:
        """The number of messages that runners may take."""
        return min(self._ready, self._permits) if self._rate else self._ready

    @property
    def _free(self) -> int:
        """The number of runners that may start a message."""
        return self.concurrency - self._running - len(self._unconfirmed)

    @property
    def _ready(self) -> int:
        """The number of messages that could start now, in order, if there were no rate."""
        first = itertools.islice(self._waiting, max(self._free, 0))
        return len(list(itertools.takewhile(lambda claim: not claim.prefetched, first)))

    @property
    def finished(self) -> bool:
        busy = self._claims or self._results or self._receiving or self._settling
        return self.stopping and not busy and not self._extending and not self._dead.busy

    @property
    def settled_by(self) -> float:
        """When a stopping worker has had the time to settle its last message."""
        return self._abandon_at + _SETTLE_FOR

    @property
    def _busy(self) -> bool:
        """Whether a crash would cost a message an attempt, or a handler could still cause one."""
        return bool(self._claims or self._running or self._results or self._settling)

    def start(self) -> None:
        if self._started:
            raise RuntimeError("a worker runs only once")
        self._started = True
        self._name = self._name or _process_name()  # only now, because a fork changes it

    def stop(self, abandon_at: float) -> None:
        """Ends receiving. Handlers that still run at `abandon_at` lose their messages."""
        self.stopping = True
        self._abandon_at = min(self._abandon_at, abandon_at)

    def take(self, now: float, wake: Callable[[], object]) -> Claim | None:
        """Returns a message to start. It releases any that is too late, and then calls `wake`."""
        while self._waiting and not self.stopping:
            if self._waiting[0].prefetched or self._free <= 0 or (self._rate and not self._permits):
                break
            claim = self._waiting.popleft()
            if now >= claim.start_by:
                self._settle(claim, RELEASE, now)  # the broker decides whether it has expired
                wake()
            elif not claim.message.claim_lost:
                self._permits = max(self._permits - 1, 0)
                self._running += 1
                claim.started = now
                if self._limit:
                    self._limit.start(claim, now)
                return claim
        return None

    def finish(self, claim: Claim, outcome: Outcome, now: float) -> bool:
        """Records a handler's outcome, and reports whether to wake the dispatcher."""
        self._running -= 1
        took = now - claim.started
        self._window.finished(took)
        self._prefetch.finished(took + self._window.round_trip if claim.on_demand else took)
        self._successors = claim.on_demand and took < _MAX_IDLE  # or they would be released
        if claim.on_demand and claim.receipt in self._claims:
            self._unconfirmed.add(claim.receipt)
        if self._limit and self._limit.end(claim, now):  # it may have blocked the dispatcher
            self._time_out(claim, self._limit.outcome, now)
        self._settle(claim, outcome, now)
        wake = self.stopping or len(self._results) in (0, 1, _MAX_BATCH) or self._wanted() > 0
        wake = wake or self._rate is not None  # a message may be waiting for a permit
        if not wake or self._woken:
            return False
        self._woken = True
        return True

    def _settle(self, claim: Claim, outcome: Outcome, now: float) -> None:
        self._unasked.discard(claim)
        if self._claims.pop(claim.receipt, None):
            item = {"receipt": claim.receipt, **outcome}
            until, message = now + 3 * claim.extend_every, claim.message
            self._results.append(Result(claim.gateway, item, until, message.id, message.attempt))

    def due(self, now: float) -> list[Job]:
        self._woken = False
        self.wake_at = now + 60
        self._prefetch.advance(now)
        self._enforce_limit(now)
        self._release(now)
        self._permit(now)
        if self._paused_until and self._reached(self._paused_until, now):
            self._paused_until = 0
        jobs = self._extensions(now) + self._settlements(now) + self._receives(now)
        if self._dead.due:
            jobs.append(Job(self._dead.start(), self._dead.done))
        self.log.advance(now, self.finished)
        self._reached(self.log.period_end, now)
        return jobs + self._keep_alives(now)

    def _keep_alives(self, now: float) -> list[Job]:
        if self.finished or not self._reached(self._keep_alive.due, now):
            return []
        return [Job(self._keep_alive.start(now), self._keep_alive.done)]

    def _reached(self, at: float, now: float) -> bool:
        """Reports whether a time has come, and otherwise arranges to wake then."""
        if now < at:
            self.wake_at = min(self.wake_at, at)
        return now >= at

    def _enforce_limit(self, now: float) -> None:
        if not (limit := self._limit):
            return
        while self._reached(limit.next_deadline, now):
            claim = limit.pop()
            self._time_out(claim, limit.outcome, now)
            if claim.cancel:
                claim.cancel()
        if self._waiting:  # a runner starts a handler without waking the dispatcher
            self._reached(now + limit.seconds, now)

    def _time_out(self, claim: Claim, outcome: Outcome, now: float) -> None:
        """Fails the attempt. The handler keeps its runner until it ends, and its result is void."""
        message = claim.message
        claim.timed_out = message.claim_lost = True
        self._settle(claim, outcome, now)
        self.log.write(ERROR, FAILED, message.attempt, message.id, outcome["reason"])

    def _permit(self, now: float) -> None:
        """Lets waiting messages start as the rate allows."""
        if not self._rate:
            return
        # Permits for busy runners would pile up, and then be used at once.
        usable = self._ready
        self._permits = min(self._permits, usable)
        while self._permits < usable and self._reached(self._rate.next_start, now):
            self._rate.start(now)
            self._permits += 1

    def _release(self, now: float) -> None:
        # These were fetched ahead before the worker knew of the throttle.
        while self._throttled and len(self._waiting) > self.concurrency - self._running:
            self._settle(self._waiting.pop(), RELEASE, now)
        while self._waiting:
            first = self._waiting[0]
            asked = first.prefetched and first not in self._unasked  # it waits only for the network
            idle = not asked and self._reached(first.received + _MAX_IDLE, now)
            if not idle and not self.stopping:
                break
            self._successors = False  # the handlers have slowed down
            self._settle(self._waiting.popleft(), RELEASE, now)
        if self._reached(self._abandon_at, now):
            for claim in list(self._claims.values()):
                self.log.write(
                    WARNING, "stopping without the handler of message %s", claim.message.id
                )
                claim.message.claim_lost = True
                self._settle(claim, LOST if self.failing and claim.started else RELEASE, now)

    def _wanted(self) -> int:
        """Returns the number of messages to receive now."""
        if self._receiving or self.stopping or len(self._results) >= 2 * _MAX_BATCH:
            return 0
        if self._stale or (self._paused_until and self._busy):
            return 0
        ahead = min(self._prefetch.count, 2 * _MAX_BATCH)
        free = self.concurrency - self._running - len(self._waiting)
        if self._throttled:
            return min(free, self._batch)
        wanted = 0
        if len(self._waiting) <= ahead // 2:  # few large receives cost less than many small ones
            wanted = free + ahead
        if self._successors:
            wanted = max(wanted, free + self.concurrency)
        return min(wanted, self._batch)

    def _receives(self, now: float) -> list[Job]:
        wanted = self._wanted()
        if self._rate:  # leave the messages that cannot start soon to other workers
            self._reached(self._rate.next_start - PREFETCH / 2, now)
            soon = self._permits + self._rate.starts_within(PREFETCH, now)
            wanted = min(wanted, soon - len(self._waiting))
        if wanted <= 0 or not self._reached(self._receive_at, now):
            return []
        self._receiving = True
        return [Job(self._receive_call(wanted, now), functools.partial(self._received, now))]

    def _receive_call(self, wanted: int, now: float) -> Call[tuple[Response, Json]]:
        self._retry_key = self._retry_key or secrets.token_hex(16)
        create = "true" if self._create else "false"
        window = self._window.size - self._running - len(self._waiting)
        query: Query = [
            ("max", wanted),
            ("wait", _RECEIVE_WAIT),
            ("create", create),
            ("busy", "true" if self._busy else None),
            ("worker", self._name),
            ("start_window", min(max(window, 0), wanted)),
            ("retry_key", self._retry_key),
        ]

        def number(_: bool) -> None:
            call.query = [*query, ("retry", next(self._retries))]

        # The worker does the later retries, so that a stop need not wait for them.
        call = Call("POST", self._path + "/receive", _read_messages, query, retry_for=1)
        call.prepare = number
        return call

    def _received(
        self, sent: float, outcome: tuple[Response, Json] | Exception, now: float
    ) -> None:
        self._receiving = False
        if isinstance(outcome, Exception):
            self._receive_failed(outcome, now)
            return
        response, result = outcome
        pauses = {"waiting": now + _SUSPECT_POLL, "delivered": math.inf}
        self._paused_until = pauses.get(result.get("suspect", ""), 0)
        self._failures = 0
        self._retry_key = ""  # another receive with that key would release these messages
        self._create = False  # a group that is deleted later must stay deleted
        self._joined = True
        self._keep_alive.received(sent)
        self._prefetch.received(len(result["items"]))
        if result["items"]:
            self._claim(response, result, sent, now)

    def _claim(self, response: Response, result: Json, sent: float, now: float) -> None:
        self._throttled = result.get("has_throttle", False)
        transfer = max(now - response.began, 1e-6)
        life = result["expires_in_ms"] / 1000
        every = result["ack_wait_ms"] / 3000
        carried = int(len(result["items"]) * min(_MAX_TRANSFER, every) / transfer)
        self._batch = min(max(carried, 1), _MAX_BATCH)
        extend_at = response.began + life / 3
        self._extend_at = min(self._extend_at, extend_at)
        for data in result["items"]:
            # It counts from the request, so no delay of the response can prolong it.
            expires = sent + data.get("start_within_ms", math.inf) / 1000
            message, receipt = Message(data), data["receipt"]
            claim = Claim(message, receipt, response.address, now, extend_at, every, expires)
            claim.on_demand = data.get("on_demand", False)
            if data.get("prefetched"):
                claim.prefetched = True
                claim.extend_at = math.inf
                self._unasked.add(claim)
            else:
                claim.stale = transfer > life / 2
            self._claims[claim.receipt] = claim
            if claim.stale:
                self._stale += 1
            else:
                self._waiting.append(claim)

    def _confirm(self, claim: Claim, extended: bool, now: float) -> None:
        """Lets a stale claim run, or releases it."""
        claim.stale = False
        self._stale -= 1
        if extended:
            claim.received = now
            self._waiting.append(claim)
        else:
            self._settle(claim, RELEASE, now)

    def _receive_failed(self, error: Exception, now: float) -> None:
        if isinstance(error, MargayError):
            error.may_have_happened = False  # nothing was written
            if error.retryable and self._session.reached:
                self.log.write(WARNING, "receive failed; retrying: %s", error)
                self._failures += 1
                self._receive_at = now + max(error.retry_after, backoff(self._failures))
                return
            if self._joined and error.code in ("not_found", "deleted") and not error._misfit:
                error.message = f"{_DELETED} ({error.message})"  # programs match the code
        self.error = error
        self.stop(now + DEFAULT_GRACE)

    def _extensions(self, now: float) -> list[Job]:
        jobs = []
        while self._extending < _MAX_IN_FLIGHT and self._reached(self._extend_at, now):
            # Claims that are due soon join in, or each would get a request of its own.
            due = [c for c in self._claims.values() if c.extend_at <= now + c.extend_every / 4]
            due = [c for c in due if c.gateway is due[0].gateway][:_MAX_BATCH]
            for claim in due:
                claim.extend_at = now + claim.extend_every
            self._extend_at = min((c.extend_at for c in self._claims.values()), default=math.inf)
            if due:
                jobs.append(self._extension(due))
        return jobs

    def _extension(self, claims: list[Claim]) -> Job:
        def done(result: dict[int, str] | Exception, now: float) -> None:
            self._extending -= 1
            if isinstance(result, Exception):
                self.log.write(WARNING, "extending %d claims failed: %s", len(claims), result)
                result = dict.fromkeys(range(len(claims)), "unavailable")
            for index, claim in enumerate(claims):
                # A claim that is no longer listed was settled meanwhile.
                if result.get(index) == "no_longer_owner" and claim.receipt in self._claims:
                    del self._claims[claim.receipt]
                    self.log.write(WARNING, "lost the claim of message %s", claim.message.id)
                    claim.message.claim_lost = True
                if claim.stale:
                    self._confirm(claim, index not in result, now)

        self._extending += 1
        items = [_extension_of(claim) for claim in claims]
        retry_for = min(claims[0].extend_every, _SETTLE_FOR)
        return Job(self._settle_call(claims[0].gateway, items, retry_for), done)

    def _settlements(self, now: float) -> list[Job]:
        jobs = []
        while self._settling < _MAX_IN_FLIGHT:
            starts = self._due_starts(now)
            if not self._results and not starts:
                break
            # Results gather during a request, but one slow shard must not hold back the others.
            gathering = self._settling > 0 and len(self._results) < _MAX_BATCH
            if gathering and not self._reached(self._settled_at + self._linger(starts), now):
                break
            jobs.append(self._settlement(self._next_results(), starts, now))
        return jobs

    def _linger(self, starts: list[Claim]) -> float:
        """Returns the time from a settlement in flight to the next."""
        if not any(claim.on_demand for claim in starts):
            return _SETTLE_LINGER
        # A runner is idle meanwhile. Without any pause, the first few would use up the requests.
        return min(self._window.round_trip / _MAX_IN_FLIGHT, _SETTLE_LINGER)

    def _next_results(self) -> list[Result]:
        """Removes and returns the results for one request."""
        if not self._results:
            return []
        count = _fitting(self._results)
        batch, rest = self._results[:count], self._results[count:]
        gateway = batch[0].gateway
        self._results = [result for result in batch if result.gateway is not gateway] + rest
        return [result for result in batch if result.gateway is gateway]

    def _due_starts(self, now: float) -> list[Claim]:
        """Returns the prefetched messages to ask for, in order."""
        if not self._unasked or self.stopping:
            return []
        runners = self.concurrency - self._running
        if self._rate:
            lead = self._window.lead
            self._reached(self._rate.next_start - lead / 2, now)
            runners = min(runners, self._permits + self._rate.starts_within(lead, now))
        due = []
        window = max(self._window.size - self._running, 0)
        for position, claim in zip(range(window), self._waiting, strict=False):
            if claim not in self._unasked:
                continue
            if claim.on_demand and position >= runners:
                break
            due.append(claim)
        return due

    def _settlement(self, results: list[Result], starts: list[Claim], sent: float) -> Job:
        """Returns a request with the results, and as many of the starts as can join them."""
        gateway = results[0].gateway if results else starts[0].gateway
        starts = [c for c in starts if c.gateway is gateway][: _MAX_BATCH - len(results)]

        def done(failed: dict[int, str] | Exception, now: float) -> None:
            self._settling -= 1
            self._window.settled(now - sent)
            for index, claim in enumerate(starts, len(results)):
                code = "unavailable" if isinstance(failed, Exception) else failed.pop(index, None)
                self._start_confirmed(claim, code, sent, now)
            if results:
                self._settled(results, failed, now)

        self._settling += 1
        self._settled_at = sent
        self._unasked.difference_update(starts)
        items = [result.item for result in results] + [_extension_of(claim) for claim in starts]
        return Job(self._settle_call(gateway, items, _SETTLE_FOR), done)

    def _start_confirmed(self, claim: Claim, failure: str | None, sent: float, now: float) -> None:
        """Lets a prefetched message run, or drops it if its extension has a failure's code."""
        if claim.receipt not in self._claims:  # it was released meanwhile
            return
        if failure:
            self._waiting.remove(claim)
            if failure == "no_longer_owner":  # as after a cancel; a release would fail too
                del self._claims[claim.receipt]
            self._settle(claim, RELEASE, now)  # the extension may have taken effect
            return
        claim.prefetched = False
        claim.received = now
        claim.extend_at = sent + claim.extend_every
        self._extend_at = min(self._extend_at, claim.extend_at)

    def _settled(self, sent: list[Result], failed: dict[int, str] | Exception, now: float) -> None:
        if self._unconfirmed:
            self._unconfirmed.difference_update(result.item["receipt"] for result in sent)
        if isinstance(failed, Exception):
            self._settlement_failed(sent, failed, now)
            return
        if failed:
            self.log.write(WARNING, "unconfirmed settlements: %d; expect redeliveries", len(failed))
        for index, result in enumerate(sent):
            if index not in failed:
                self._dead.settled(result.message_id, result.attempt, result.item, now)

    def _settlement_failed(self, sent: list[Result], error: Exception, now: float) -> None:
        self.log.write(WARNING, "settling failed, so messages may be redelivered: %s", error)
        if not isinstance(error, MargayError) or not error.retryable or self.stopping:
            return
        # A request that is asked for a longer pause fails at once, so its repeats would not pause.
        if error.retry_after < _SETTLE_FOR / 2:
            self._results += [result for result in sent if now < result.until]

    def _settle_call(
        self, gateway: Address, items: list[Json], retry_for: float
    ) -> Call[dict[int, str]]:
        call = post_json(self._path + "/settle", {"items": items}, _failed_items)
        call.retry_for = retry_for
        call.address = gateway
        return call


def _process_name() -> str:
    pid = f"/{os.getpid()}"
    host = socket.gethostname().encode(errors="ignore")[: _MAX_NAME - len(pid)]
    return host.decode(errors="ignore") + pid


def _extension_of(claim: Claim) -> Json:
    return {"receipt": claim.receipt, "action": "extend"}


def _fitting(results: list[Result]) -> int:
    """Returns how many of the first results fit in one request. The first always does."""
    size = 0
    for count, result in enumerate(results[:_MAX_BATCH]):
        size += len(result.item.get("value", ""))
        size += 12 * len(result.item.get("message", ""))  # JSON's longest escape
        if size > _MAX_REPLIES:
            return count
    return min(len(results), _MAX_BATCH)


def _read_messages(response: Response) -> tuple[Response, Json]:
    return response, check(response).json()


def _failed_items(response: Response) -> dict[int, str]:
    """Returns the codes of a settlement's failed items by index. All others took effect."""
    if response.is_success:
        return {}
    error = from_response(response)
    items = {p: code for p, code in error.details.items() if p.startswith("items[")}
    if not items:
        raise error
    return {int(path[len("items[") : -1]): code for path, code in items.items()}
