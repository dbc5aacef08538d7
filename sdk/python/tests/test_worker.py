# SPDX-License-Identifier: Apache-2.0
import asyncio
import contextlib
import json
import logging
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, cast

import httpx
import pytest
from conftest import Connect
from harness import BINARY, PATIENCE, Proxy, Server, eventually

import margay
from margay import MargayError, Message, NewRecord
from margay._config import read_context
from margay._errors import from_problem
from margay._worker_log import WorkerLog


def create(client: margay.Client, name: str, **settings: Any) -> margay.Queue:
    queue = client.queue(name)
    queue.create(shards=1)
    queue.create_group("g", **cast(Any, {"ack_wait": "1h", "backoff": [0.001], **settings}))
    return queue


@contextlib.contextmanager
def running(worker: margay.Worker) -> Iterator[Future[None]]:
    with ThreadPoolExecutor(1) as thread:
        done = thread.submit(worker.run)
        try:
            yield done
        finally:
            worker.stop()
        done.result(PATIENCE)


def test_outcomes(connect: Connect, server: Server, name: str) -> None:
    queue = create(connect(), name, max_attempts=3)
    queue.push_batch(["ok", "flaky", "broken", "later", NewRecord(b"\xff", "größe", {"h": b"\0"})])
    queue.push("delayed", delay=3600)
    seen = []

    def handle(message: Message) -> None:
        seen.append((message.value, message.attempt))
        if message.value == b"\xff":
            raise margay.Reject("not text")
        if message.text == "later":
            raise margay.Retry(3600)
        if message.text == "broken" or (message.text == "flaky" and message.attempt == 1):
            raise OSError("no disk")

    with running(queue.worker("g", handle, concurrency=2)):
        eventually(lambda: len(seen) == 8)
    assert [n for value, n in seen if value == b"flaky"] == [1, 2]
    dead = [(d.key, d.value, d.headers, d.reason, d.error) for d in queue.dead_letters("g")]
    assert dead == [
        ("", b"broken", {}, "attempts", "OSError: no disk"),
        ("größe", b"\xff", {"h": b"\0"}, "rejected", "not text"),
    ]
    info = json.loads(server.run("group", "info", name, "g", "--output", "json"))  # it is exact
    assert (info["totals"]["acked"], info["delayed"], info["in_flight"]) == (2, 2, 0)


def test_failures_are_logged_without_values(
    connect: Connect, server: Server, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    queue = create(connect(), name, max_attempts=2)
    queue.push_batch(["secret"] * 5)
    failures = {1: margay.Reject("no address"), 2: margay.Retry(0.001, "busy")}

    def handle(message: Message) -> None:
        if message.offset in failures:
            raise failures[message.offset]
        if message.offset == 4:
            raise OSError("no disk")

    with running(queue.worker("g", handle)):
        eventually(lambda: len(list(queue.dead_letters("g"))) == 3)
    prefix = f"queue {name}, group g: "
    assert sorted(m.removeprefix(prefix) for m in caplog.messages if m.startswith(prefix)) == [
        "attempt 1 of 0/2 failed: busy",
        "attempt 1 of 0/4 failed: OSError: no disk",
        "attempt 2 of 0/2 failed: busy",
        "attempt 2 of 0/4 failed: OSError: no disk",
        "message 0/1 is a dead letter after attempt 1: no address",
        "message 0/2 is a dead letter after attempt 2: busy",
        "message 0/4 is a dead letter after attempt 2: OSError: no disk",
    ]
    assert "secret" not in caplog.text


def test_every_last_attempt_of_a_flood_is_counted(
    connect: Connect, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    queue = create(connect(), name, max_attempts=2)
    queue.push_batch(["job"] * 200)
    with running(queue.worker("g", lambda _: 1 / 0, concurrency=4)):
        eventually(lambda: queue.depth("g").dead == 200)
    lines = [line.split() for line in caplog.messages if name in line and "dead letter" in line]
    assert sum(int(words[5]) if words[4] == "suppressed" else 1 for words in lines) == 200


def test_long_error_is_shortened(caplog: pytest.LogCaptureFixture) -> None:
    failure = OSError("no disk")
    failure.__cause__ = ValueError("first" + "x" * 1_000_000)
    WorkerLog("q", "g").write(logging.ERROR, "failed", failure=failure)
    assert len(caplog.text) < 10_000
    assert "ValueError: first" in caplog.text
    assert "OSError: no disk" in caplog.text


def test_outage_is_logged(
    connect: Connect, proxy: Proxy, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    queue = create(connect(url=proxy.url), name)
    proxy.close()
    with running(queue.worker("g", print)):
        eventually(lambda: f"queue {name}, group g: receive failed; retrying" in caplog.text)


def test_flood_has_a_bounded_log(caplog: pytest.LogCaptureFixture) -> None:
    log = WorkerLog("q", "g")
    for tick in range(2000):  # for 20 s
        log.write(logging.ERROR, "failure %d", tick)
        log.advance(tick / 100, final=tick == 1999)
        if tick == 500:
            log.write(logging.ERROR, "another kind")
    suppressed = [int(m.split()[5]) for m in caplog.messages if "suppressed" in m]
    assert (len(caplog.messages), sum(suppressed)) == (23, 1980)


def test_group_is_created_only_on_request(connect: Connect, server: Server, name: str) -> None:
    queue = create(connect(), name)
    with pytest.raises(MargayError, match=r"not_found.*wrokers"):
        queue.worker("wrokers", print).run()
    assert "wrokers" not in server.run("group", "list", name)
    with pytest.raises(MargayError, match="ack_wait is 1h, asked for 5s"):
        queue.create_group("g", ack_wait=5)
    queue.push("job")
    seen: list[Message] = []
    with running(queue.worker("new", seen.append, create_group=True)):
        eventually(lambda: seen)


def test_handler_may_outlast_its_claim(connect: Connect, server: Server, name: str) -> None:
    queue = create(connect(), name, ack_wait=2, max_attempts=0)
    queue.push("slow")
    # An overloaded machine may lose a claim. Without extensions, no attempt would ever be acked.
    with running(queue.worker("g", lambda _: time.sleep(3))):
        eventually(lambda: server.group(name)["acked"] == 1)


def test_stop_finishes_running_and_releases_waiting(
    connect: Connect, server: Server, name: str
) -> None:
    queue = create(connect(), name)
    queue.push_batch(map(str, range(1000)))
    seen: list[Message] = []
    gate = threading.Event()

    def handle(message: Message) -> None:
        seen.append(message)
        if len(seen) > 300:  # after these fast ones, the worker has fetched ahead
            gate.wait(PATIENCE)

    worker = queue.worker("g", handle)
    with running(worker) as done:
        eventually(lambda: len(seen) == 301)
        worker.stop(PATIENCE)
        eventually(lambda: server.group(name)["in_flight"] == 1)
        assert not done.done()
        gate.set()
    counts = server.group(name)
    assert (counts["acked"], counts["in_flight"], counts["failed_attempts"]) == (301, 0, 0)


def test_busy_worker_leaves_messages_to_others(connect: Connect, server: Server, name: str) -> None:
    queue = create(connect(), name)
    queue.push_batch(map(str, range(1000)))
    seen: list[Message] = []
    gate = threading.Event()

    def handle(message: Message) -> None:
        seen.append(message)
        if len(seen) > 300:
            gate.wait(PATIENCE)

    worker = queue.worker("g", handle, concurrency=2)
    with running(worker) as done:
        eventually(lambda: len(seen) == 302 and server.group(name)["in_flight"] == 2)
        worker.stop(grace=0)
        done.result(PATIENCE)
        assert seen[-1].claim_lost
        gate.set()
    counts = server.group(name)
    assert (counts["acked"], counts["in_flight"], counts["failed_attempts"]) == (300, 0, 0)


def test_lost_responses_lose_no_message(
    connect: Connect, server: Server, proxy: Proxy, name: str
) -> None:
    queue = create(connect(url=proxy.url), name, ack_wait=1, max_attempts=0)
    queue.push_batch(map(str, range(50)))
    proxy.lose = [b"/receive", b"/settle", b"/receive", b"/settle"]
    seen = set()
    with running(queue.worker("g", lambda message: seen.add(message.text), concurrency=4)):
        eventually(lambda: server.group(name)["acked"] == 50)
    assert (len(seen), proxy.lose) == (50, [])


def test_worker_survives_a_crash_and_reports_the_lost_claim(
    connect: Connect, server: Server, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    queue = create(connect(), name, ack_wait=3, max_attempts=0)
    queue.push("job")
    seen: list[Message] = []

    def handle(message: Message) -> None:
        seen.append(message)
        if len(seen) == 1:
            eventually(lambda: message.claim_lost)

    with running(queue.worker("g", handle)):
        eventually(lambda: seen)
        server.kill()
        server.start()
        eventually(lambda: server.group(name)["acked"] == 1)
    assert seen[0].claim_lost
    assert seen[1].id == seen[0].id
    assert f"queue {name}, group g: lost the claim of message 0/0" in caplog.messages


def test_blocking_worker_refuses_a_coroutine_function(server: Server) -> None:
    async def handle(_: Message) -> None: ...

    with margay.connect(context=server.context) as client, pytest.raises(TypeError, match="aio"):
        client.queue("q").worker("g", handle)


def test_cancelled_worker_stops_cleanly(server: Server, name: str) -> None:
    async def main() -> None:
        async def handle(_: Message) -> None:
            run.cancel()
            await asyncio.sleep(0.05)

        async with margay.aio.connect(context=server.context) as client:
            queue = client.queue(name)
            await queue.create()
            await queue.push("job")
            run = asyncio.create_task(queue.worker("g", handle, create_group=True).run())
            with pytest.raises(asyncio.CancelledError):
                await run

    asyncio.run(main())
    assert server.group(name)["acked"] == 1


class Unprintable(Exception):
    def __str__(self) -> str:
        raise RuntimeError("no text")


class UnprintableReject(Unprintable, margay.Reject):
    pass


class IncompleteRetry(margay.Retry):
    def __init__(self) -> None:
        pass


class Abort(BaseException):
    pass


def test_any_exception_is_a_failed_attempt(
    connect: Connect, server: Server, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def broken_filter(_: logging.LogRecord) -> bool:
        raise RuntimeError("no log")

    monkeypatch.setattr(logging.getLogger("margay"), "filters", [broken_filter])
    failures = [Unprintable(), UnprintableReject(), IncompleteRetry(), Abort("now")]
    queue = create(connect(), name, max_attempts=1)
    queue.push_batch(["job"] * 5)

    def handle(message: Message) -> None:
        if message.offset < len(failures):
            raise failures[message.offset]

    with running(queue.worker("g", handle)):
        eventually(lambda: server.group(name)["acked"] == 1)
    assert [(d.reason, d.error) for d in queue.dead_letters("g")] == [
        ("attempts", "Unprintable"),
        ("rejected", "UnprintableReject"),
        ("attempts", "IncompleteRetry"),
        ("attempts", "Abort: now"),
    ]


def test_interrupt_while_threads_start_still_settles(
    server: Server, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    start, handled = threading.Thread.start, threading.Event()
    started: list[threading.Thread] = []

    def interrupt_third(thread: threading.Thread) -> None:
        if thread.name == "margay-worker":
            started.append(thread)
            if len(started) == 3:  # the dispatcher and one handler run
                handled.wait(PATIENCE)
                raise KeyboardInterrupt
        start(thread)

    def handle(_: Message) -> None:
        handled.set()
        time.sleep(0.5)  # for a wrong worker to return first

    with margay.connect(context=server.context) as client:
        queue = create(client, name)
        queue.push("job")
        monkeypatch.setattr(threading.Thread, "start", interrupt_third)
        with pytest.raises(KeyboardInterrupt):
            queue.worker("g", handle, concurrency=2).run()
    assert server.group(name)["acked"] == 1


def test_suspects_run_alone(connect: Connect, server: Server, name: str) -> None:
    queue = create(connect(), name, max_attempts=2)
    queue.push_batch(["suspect"] * 3)
    # These claims time out, as they do if a worker crashes.
    group = f"{server.url}/v1/tenants/default/namespaces/default/queues/{name}/groups/g"
    key = read_context(server.context)["api_key"]
    with httpx.Client(headers={"Authorization": f"Bearer {key}"}, timeout=PATIENCE) as http:
        held: list[dict[str, str]] = []
        while len(held) < 3:
            held += http.post(group + "/receive?max=3").json()["items"]
        queue.push_batch(["sound"] * 2)
        active: list[Message] = []
        overlaps, started = [], []
        timed_out = threading.Event()

        def handle(message: Message) -> None:
            active.append(message)
            started.append(message)
            overlaps.append([m.text for m in active])
            timed_out.wait(PATIENCE)
            time.sleep(0.2)  # for a wrong worker to start another
            active.remove(message)

        with running(queue.worker("g", handle, concurrency=4)):
            eventually(lambda: len(started) == 2)
            items = [{"receipt": m["receipt"], "action": "extend", "by": "1ms"} for m in held]
            http.post(group + "/settle", json={"items": items}).raise_for_status()
            eventually(lambda: server.group(name)["failed_attempts"] == 3)
            time.sleep(3)  # a wrong worker takes over half a second to start one beside these
            timed_out.set()
            eventually(lambda: server.group(name)["acked"] == 5)
    assert [texts for texts in overlaps if "suspect" in texts] == [["suspect"]] * 3


def test_settlement_goes_to_the_gateway_of_its_receipt(
    connect: Connect, server: Server, proxy: Proxy, name: str
) -> None:
    create(connect(), name).push("job")
    command = [str(BINARY), "gateway", "--listen", "127.0.0.1:0", "--output", "json"]
    with subprocess.Popen(command, env=server.env, stdout=subprocess.PIPE) as other:
        try:
            assert other.stdout
            url = json.loads(other.stdout.readline())["http"]
            queue = connect(url=f"{proxy.url},{url}").queue(name)

            def handle(_: Message) -> None:
                proxy.lose = [b"/dead-letters"]
                list(queue.dead_letters("g"))  # the client moves to the other gateway

            with running(queue.worker("g", handle)):
                eventually(lambda: server.group(name)["acked"] == 1)
        finally:
            other.kill()


def test_generator_is_no_handler(server: Server) -> None:
    def handle(message: Message) -> Iterator[Message]:
        yield message

    with margay.connect(context=server.context) as client, pytest.raises(TypeError, match="yield"):
        client.queue("q").worker("g", handle)


def test_job_whose_increment_has_lost_its_sum_is_not_repeated(connect: Connect, name: str) -> None:
    queue = create(connect(), name, max_attempts=2)
    queue.push_batch(["410", "504"])

    def handle(message: Message) -> None:
        status = int(message.value)
        raise from_problem({"status": status, "code": "conflict", "class": "unknown", "detail": ""})

    with running(queue.worker("g", handle)):
        eventually(lambda: len(list(queue.dead_letters("g"))) == 2)
    assert [dead.reason for dead in queue.dead_letters("g")] == ["rejected", "attempts"]
