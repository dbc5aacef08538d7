# SPDX-License-Identifier: Apache-2.0
import heapq
import itertools
import json
from contextlib import closing, suppress

import pytest
from conftest import Connect, every_loop
from harness import Proxy, Server, eventually

import margay
from margay._config import resolve
from margay._handlers import ACK
from margay._http import Response
from margay._work import Job, Work


@every_loop
def test_upload_that_progresses_does_not_time_out(
    connect: Connect, server: Server, name: str
) -> None:
    connect().stream(name).create(shards=1)
    url = resolve({"context": server.context}).urls[0]  # a joined node's has TLS
    with closing(Proxy(url)) as link:
        link.rate = 800_000
        stream = connect(url=link.url, timeout=0.6, retry_for=0).stream(name)

        def stored() -> bool:
            with suppress(margay.MargayError):  # a busy machine may be silent for that long
                return stream.publish(b"x" * 1_000_000, idempotency_key="once").offset == 0
            return False

        eventually(stored)


class SlowQueue:
    """Serves a worker in virtual time. It lets claims age in transit."""

    ACK_WAIT = 30

    def __init__(self, jobs: int, transfer: float, round_trip: float) -> None:
        client = margay.connect(url="http://127.0.0.1:1", token="unused")
        self.log = client.queue("q")._log
        self._transfer = transfer  # seconds for each job
        self._round_trip = round_trip
        self._address = client._session.address
        self._receipts = itertools.count()
        self.unsettled = dict.fromkeys(range(jobs), ("", 0.0))  # the receipt and its expiry

    def respond(self, job: Job, now: float) -> tuple[float, object]:
        """Returns when the response is complete, and the call's result."""
        now += self._round_trip
        if job.call.path.endswith("/keep-alive"):
            return now, 0.0  # the group is permanent
        if job.call.body:
            items = enumerate(json.loads(job.call.body)["items"])
            return now, {i: "no_longer_owner" for i, x in items if not self._settle(x, now)}
        ready = [n for n, (_, expiry) in self.unsettled.items() if expiry <= now]
        messages = []
        for n in ready[: int(dict(job.call.query)["max"] or 0)]:
            receipt = f"{n}.{next(self._receipts)}"
            self.unsettled[n] = receipt, now + self.ACK_WAIT
            messages.append({"shard": 0, "offset": n, "id": n, "attempt": 1, "receipt": receipt})
        life = self.ACK_WAIT * 1000
        body = {"items": messages, "expires_in_ms": life, "ack_wait_ms": life}
        response = Response(self._address, 200, {}, json.dumps(body).encode(), now)
        return now + (len(messages) * self._transfer or 1), job.call.read(response)

    def _settle(self, item: dict[str, str], now: float) -> bool:
        n = int(item["receipt"].partition(".")[0])
        receipt, expiry = self.unsettled[n]
        if receipt != item["receipt"] or expiry <= now:
            return False
        self.unsettled[n] = receipt, now + self.ACK_WAIT if item["action"] == "extend" else 0
        if item["action"] == "ack":
            del self.unsettled[n]
        return True


def drain(queue: SlowQueue, concurrency: int, within: float) -> list[int]:
    """Runs a worker with an instant handler, and returns the jobs that it ran."""
    work = Work(queue.log, "g", concurrency, False, None, None, None)
    in_flight: list[tuple[float, int, Job, object]] = []
    now, runs = 0.0, []
    while queue.unsettled:
        assert now < within
        while claim := work.take(now, lambda: None):
            runs.append(claim.message.offset)
            work.finish(claim, ACK, now)
        for job in work.due(now):
            end, result = queue.respond(job, now)
            heapq.heappush(in_flight, (end, id(job), job, result))
        if in_flight and in_flight[0][0] <= work.wake_at:
            now, _, job, result = heapq.heappop(in_flight)
            job.done(result, now)
        else:
            now = work.wake_at
    return sorted(runs)


@pytest.mark.parametrize("concurrency", [1, 25, 100])
def test_each_large_job_runs_once(concurrency: int) -> None:
    transfer = 200 * 1024 * 8 / 2e6  # 200 KiB at 2 Mbit/s
    queue = SlowQueue(300, transfer, round_trip=0.01)
    assert drain(queue, concurrency, within=1.5 * 300 * transfer) == list(range(300))


def test_quick_jobs_share_long_round_trips() -> None:
    queue = SlowQueue(1000, transfer=1e-5, round_trip=0.3)
    assert drain(queue, 1, within=10 * 0.3) == list(range(1000))
