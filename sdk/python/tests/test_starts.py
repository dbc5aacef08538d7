# SPDX-License-Identifier: Apache-2.0
"""A worker starts a prefetched message only after its extension has succeeded."""

import heapq
import itertools
import json
import random
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from margay import MargayError
from margay._calls import Log
from margay._config import resolve
from margay._handlers import ACK
from margay._http import Response
from margay._session import Session
from margay._work import Claim, Job, Work

PREFETCHED = {"prefetched": True}
ON_DEMAND = {"prefetched": True, "on_demand": True}


class Driven:
    """A worker with one runner and a manual clock. It has received messages "0", "1" and so on."""

    def __init__(self, *messages: dict[str, bool], ack_wait_ms: int = 30_000) -> None:
        config = resolve({"url": "http://127.0.0.1:1", "token": "t"})
        self.work = Work(Log(Session(config), "queues", "q"), "g", 1, False, None, None, None)
        self.now = 0.0
        self.receive, _keep_alive = self.work.due(0)
        items = [
            {"shard": 0, "offset": i, "id": f"0/{i}", "attempt": 1, "receipt": str(i), **fields}
            for i, fields in enumerate(messages)
        ]
        body = {"items": items, "expires_in_ms": ack_wait_ms, "ack_wait_ms": ack_wait_ms}
        self.receive.done((Response(config.addresses[0], 200, {}, b"", 0), body), 0)

    def take(self) -> Claim | None:
        self.now += 0.001
        return self.work.take(self.now, lambda: None)

    def run(self, receipt: str) -> None:
        claim = self.take()
        assert claim
        assert claim.receipt == receipt
        self.work.finish(claim, ACK, self.now)

    def due(self) -> list[Job]:
        return [job for job in self.work.due(self.now) if job.call.path.endswith("/settle")]

    def sends(self, *want: str) -> Job:
        (job,) = self.due()
        items = json.loads(job.call.body or "")["items"]
        assert tuple(f"{item['action']} {item['receipt']}" for item in items) == want
        return job


def test_slow_worker_asks_only_for_the_next_message() -> None:
    worker = Driven({}, PREFETCHED, PREFETCHED, ack_wait_ms=900)
    assert ("start_window", 1) in worker.receive.call.query
    claim = worker.take()
    assert claim
    worker.now = 0.4
    worker.sends("extend 0").done({}, worker.now)
    worker.work.finish(claim, ACK, worker.now)
    request = worker.sends("ack 0", "extend 1")
    assert not worker.take()
    request.done({}, worker.now)
    worker.run("1")


def test_quick_worker_asks_ahead_except_on_demand() -> None:
    worker = Driven({}, PREFETCHED, PREFETCHED, ON_DEMAND, PREFETCHED)
    worker.run("0")
    worker.sends("ack 0", "extend 1", "extend 2").done({}, worker.now)
    worker.run("1")
    worker.sends("ack 1").done({}, worker.now)
    worker.run("2")
    worker.sends("ack 2", "extend 3", "extend 4").done({}, worker.now)
    worker.run("3")
    request = worker.sends("ack 3")
    assert not worker.take()  # a crash in that one would take the last attempt of 3
    request.done({}, worker.now)
    worker.run("4")


@pytest.mark.parametrize(
    ("failed", "then"),
    [
        ({0: "no_longer_owner"}, ["extend 1"]),
        ({0: "outcome_unknown"}, ["release 0", "extend 1"]),
        (MargayError("unavailable", "no route"), ["release 0", "extend 1"]),
    ],
)
def test_message_whose_extension_fails_is_dropped(failed: Any, then: list[str]) -> None:
    worker = Driven(ON_DEMAND, ON_DEMAND)
    worker.sends("extend 0").done(failed, worker.now)
    assert not worker.take()
    worker.sends(*then).done({}, worker.now)
    worker.run("1")


def test_message_outlasts_a_slow_extension() -> None:
    worker = Driven(ON_DEMAND)
    request = worker.sends("extend 0")
    worker.now = 5
    assert not worker.due()
    request.done({}, worker.now)
    worker.run("0")


ROUND_TRIP = 0.05


class Distant:
    """A worker in virtual time. Its gateway is ROUND_TRIP away, and has an endless backlog."""

    def __init__(self, concurrency: int, duration: float, on_demand: bool) -> None:
        config = resolve({"url": "http://127.0.0.1:1", "token": "t"})
        log = Log(Session(config), "queues", "q")
        self.work = Work(log, "g", concurrency, False, None, None, None)
        self.address = config.addresses[0]
        self.duration = duration
        self.on_demand = on_demand
        self.now = 0.0
        self.finished = self.released = 0
        self.events: list[tuple[float, int, Callable[[float], object]]] = []
        self.numbers = itertools.count()
        self.random = random.Random(1)

    def after(self, delay: float, event: Callable[[float], object]) -> None:
        heapq.heappush(self.events, (self.now + delay, next(self.numbers), event))

    def respond(self, job: Job) -> object:
        if job.call.path.endswith("/keep-alive"):
            return None
        if job.call.body:
            actions = [item["action"] for item in json.loads(job.call.body)["items"]]
            self.released += actions.count("release")
            return {}
        query: dict[str, Any] = dict(job.call.query)
        items = []
        for i in range(query["max"]):
            n = next(self.numbers)
            start = PREFETCHED if i >= query["start_window"] else {}
            fields = ON_DEMAND if self.on_demand else start
            items.append({"shard": 0, "offset": n, "id": n, "attempt": 1, "receipt": n, **fields})
        body = {"items": items, "expires_in_ms": 30_000, "ack_wait_ms": 30_000}
        return Response(self.address, 200, {}, b"", self.now + ROUND_TRIP), body

    def finish(self, claim: Claim, now: float) -> None:
        self.finished += 1
        self.work.finish(claim, ACK, now)

    def run(self, jobs: int) -> float:
        """Finishes so many more jobs, and returns the time that they took."""
        began, goal = self.now, self.finished + jobs
        while self.finished < goal:
            while claim := self.work.take(self.now, lambda: None):
                took = self.duration * self.random.uniform(0.5, 1.5)
                self.after(took, partial(self.finish, claim))
            for job in self.work.due(self.now):
                self.after(ROUND_TRIP, partial(job.done, self.respond(job)))
            if self.events and self.events[0][0] <= self.work.wake_at:
                self.now, _, event = heapq.heappop(self.events)
                event(self.now)
            else:
                self.now = self.work.wake_at
        return self.now - began


@pytest.mark.parametrize("concurrency", [1, 8, 32])
@pytest.mark.parametrize("duration", [0.001, 0.02, 0.2, 0.5])
def test_start_on_demand_costs_one_round_trip(concurrency: int, duration: float) -> None:
    worker = Distant(concurrency, duration, on_demand=True)
    worker.run(5 * concurrency)
    turns = 100
    round_trips = (worker.run(turns * concurrency) / turns - duration) / ROUND_TRIP
    assert round_trips < 1.35
    assert not worker.released


def test_long_jobs_leave_their_successors_to_other_workers() -> None:
    worker = Distant(1, 0.2, on_demand=True)
    worker.run(5)
    worker.duration = 60
    worker.run(3)
    assert worker.released <= 4


def test_quick_jobs_are_not_limited_to_256_for_each_round_trip() -> None:
    worker = Distant(1, 0.00002, on_demand=False)
    worker.run(5000)
    assert worker.run(10_000) / ROUND_TRIP < 15
