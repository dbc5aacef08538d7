# SPDX-License-Identifier: Apache-2.0
"""Jobs that a worker has fetched and not begun."""

import json
import time
from typing import Any

import pytest
from conftest import Connect
from harness import Proxy, Server, eventually
from test_worker import create, running

from margay import MargayError, Message
from margay._calls import Log
from margay._config import resolve
from margay._http import Response
from margay._session import Session
from margay._work import Job, Work


def test_lost_response_uses_no_attempt(
    connect: Connect, server: Server, proxy: Proxy, name: str
) -> None:
    queue = create(connect(url=proxy.url), name, ack_wait=20, max_attempts=1)
    queue.push("job")
    proxy.lose = [b"/receive"]
    with running(queue.worker("g", lambda _: None)):
        eventually(lambda: server.group(name)["acked"] + server.group(name)["dead"])
    assert (server.group(name)["acked"], proxy.lose) == (1, [])


@pytest.mark.parametrize("kind", ["push", "call"])
def test_prefetched_job_does_not_start_late(connect: Connect, name: str, kind: str) -> None:
    queue = create(connect(), name, ack_wait=3600)
    queue.push_batch(["quick"] * 100 + ["slow"])  # after the quick ones, the worker fetches ahead
    seen: list[str] = []
    began = time.monotonic()
    queue.push("late", ttl=3, keep_reply=60 if kind == "call" else None)
    expired = time.monotonic() + 3
    queue.push("last")

    def handle(message: Message) -> None:
        seen.append(message.text)
        if message.text == "slow":
            time.sleep(max(expired + 0.05 - time.monotonic(), 0))

    time.sleep(max(began + 2.4 - time.monotonic(), 0))  # it then waits for less than a second
    with running(queue.worker("g", handle)):
        eventually(lambda: "last" in seen)
    assert "late" not in seen


def holding(**fields: Any) -> Work:
    """Returns a worker that asked at time 0, and received one message at time 1."""
    config = resolve({"url": "http://127.0.0.1:1", "token": "t"})
    work = Work(Log(Session(config), "queues", "q"), "g", 1, False, None, None, None)
    receive, _keep_alive = work.due(0)
    message = {"shard": 0, "offset": 0, "id": "0/0", "attempt": 1, "receipt": "r", **fields}
    body = {"items": [message], "expires_in_ms": 30_000, "ack_wait_ms": 30_000}
    receive.done((Response(config.addresses[0], 200, {}, b"", 1), body), 1)
    return work


def releases(work: Work, now: float) -> list[Job]:
    body = json.dumps({"items": [{"receipt": "r", "action": "release"}]}).encode()
    return [job for job in work.due(now) if job.call.body == body]


@pytest.mark.parametrize(
    ("fields", "now", "starts"),
    [
        ({"start_within_ms": 1500}, 1.4, True),
        ({"start_within_ms": 1500}, 1.6, False),  # the response's delay counts
        ({}, 20, True),
        ({}, 22, False),  # the process has stalled, and the claim is about to expire
    ],
)
def test_late_message_is_released(fields: dict[str, int], now: float, starts: bool) -> None:
    work = holding(**fields)
    assert (work.take(now, lambda: None) is not None) == starts
    assert len(releases(work, now)) == (not starts)


def test_release_is_repeated_while_its_claim_can_last() -> None:
    work = holding()
    outage = MargayError("unavailable", "no route", retryable=True)
    for now in 2, 13, 24:
        (release,) = releases(work, now)
        release.done(outage, now + 10)
    assert releases(work, 35) == []
