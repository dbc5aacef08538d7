# SPDX-License-Identifier: Apache-2.0
"""How a worker keeps its temporary group, and reports that its group is gone."""

import json
import threading
from typing import Any

import pytest
from conftest import Connect
from harness import PATIENCE, Server, eventually
from stand_ins import Serve, response
from test_worker import create, running

from margay import MargayError
from margay._calls import Log
from margay._config import resolve
from margay._handlers import ACK
from margay._http import Response
from margay._session import Session
from margay._work import Job, Work

TIMED_OUT = MargayError("outcome_unknown", "timed out", True, True)


class Rig:
    """A worker with two gateways, in virtual time. Requests hang until a test responds."""

    def __init__(self) -> None:
        self.session = Session(resolve({"url": "http://[::1]:1,http://[::1]:2", "token": "t"}))
        self.work = Work(Log(self.session, "queues", "q"), "g", 1, False, None, None, None)
        self.jobs: dict[str, Job] = {}  # in flight, by route

    def asks(self, now: float) -> bool:
        """Starts the requests that are due, and reports whether a keep-alive is in flight."""
        self.jobs |= {job.call.path.rpartition("/")[2]: job for job in self.work.due(now)}
        return "keep-alive" in self.jobs

    def respond(self, route: str, now: float, **body: Any) -> None:
        self.asks(now)
        job = self.jobs.pop(route)
        content = json.dumps(body).encode()
        job.done(job.call.read(Response(self.session.address, 200, {}, content, now)), now)

    def fail(self, route: str, now: float, error: MargayError = TIMED_OUT) -> None:
        self.asks(now)
        self.jobs.pop(route).done(error, now)


@pytest.mark.parametrize("during", ["receive", "job", "settlement", "stop"])
def test_keep_alive_while_the_gateway_is_frozen(during: str) -> None:
    rig = Rig()
    rig.respond("keep-alive", 0, delete_after_ms=16_000)
    if during != "receive":
        message = {"shard": 0, "offset": 0, "id": "0/0", "attempt": 1, "receipt": "r"}
        rig.respond("receive", 0, items=[message], expires_in_ms=90_000, ack_wait_ms=90_000)
        claim = rig.work.take(0, lambda: None)
        assert claim
        if during == "settlement":
            rig.work.finish(claim, ACK, 1)
        if during == "stop":
            rig.work.stop(30)
    assert not rig.asks(3.9)
    assert rig.work.wake_at <= 4
    assert rig.asks(4)
    assert rig.jobs["keep-alive"].call.timeout == 4
    rig.fail("keep-alive", 8)
    rig.respond("keep-alive", 8, delete_after_ms=16_000)
    assert not rig.asks(11.9)
    assert rig.asks(12)


@pytest.mark.parametrize("lifetime_ms", [16_000, 0])
def test_receiving_worker_asks_once_a_minute(lifetime_ms: int) -> None:
    rig, asked = Rig(), []
    for now in range(130):
        if rig.asks(now):
            asked.append(now)
            rig.respond("keep-alive", now, delete_after_ms=lifetime_ms)
        rig.respond("receive", now + 1, items=[])
    assert asked == [0, 60, 120]


def test_late_response_counts_from_its_request() -> None:
    rig = Rig()
    rig.respond("keep-alive", 0, delete_after_ms=16_000)
    rig.respond("receive", 3.9, items=[])
    assert rig.asks(4)


def test_first_keep_alive_is_repeated_with_backoff() -> None:
    rig, asked = Rig(), []
    for now in range(20):
        if rig.asks(now):
            asked.append(now)
            rig.fail("keep-alive", now)
    assert asked == [0, 1, 3, 7, 15]


def test_keep_alive_moves_to_the_next_gateway(connect: Connect, serve: Serve) -> None:
    thawed = threading.Event()
    lifetime = response('{"delete_after_ms": 1000}')

    def freezing(head: str) -> str:
        if "/keep-alive" not in head or sum("/keep-alive" in each for each in heads) > 1:
            thawed.wait()
        return lifetime if "/keep-alive" in head else response('{"items": []}')

    first, heads = serve(freezing)
    second, others = serve(lambda _: lifetime)
    client = connect(url=f"{first},{second}", timeout=10 * PATIENCE)
    worker = client.queue("q").worker("g", lambda _: None)
    with running(worker):
        try:
            eventually(lambda: any("/keep-alive" in head for head in others))
        finally:
            worker.stop()
            thawed.set()


def test_deleted_group_is_reported(connect: Connect, server: Server, name: str) -> None:
    queue = create(connect(), name)
    with pytest.raises(MargayError) as missing:
        queue.worker("misspelt", lambda _: None).run()
    assert "was deleted" not in str(missing.value)
    queue.push("job")
    worker = queue.worker("g", lambda _: server.run("group", "delete", name, "g", "--yes"))
    with pytest.raises(MargayError) as gone, running(worker) as done:
        done.result(PATIENCE)
    assert gone.value.code in ("not_found", "deleted")
    assert "was deleted while this worker ran, so messages may have been missed" in str(gone.value)
