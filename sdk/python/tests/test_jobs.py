# SPDX-License-Identifier: Apache-2.0
import json
import os
import threading
import time
from collections.abc import Callable
from datetime import datetime, timedelta, timezone

import pytest
from conftest import Connect
from harness import PATIENCE, Proxy, Server, eventually
from test_worker import create, running

import margay
from margay import Depth, MargayError, Message, NewRecord


def test_state_cancel_and_reschedule(connect: Connect, name: str) -> None:
    queue = create(connect(), name)
    queue.create_group("other")
    job, unwanted = queue.push("job", delay=3600).id, queue.push("unwanted").id
    assert queue.depth("g") == Depth(1, 1, 0, 0, exact=True, paused=False)
    assert queue.cancel(unwanted) == 2
    assert queue.state("g", unwanted).state == "settled"
    with pytest.raises(MargayError, match="not_found"):
        queue.cancel(unwanted)
    with pytest.raises(MargayError, match="not_found"):
        queue.state("g", "0/99")

    at = datetime.now(timezone(timedelta(hours=2))) + timedelta(days=1)
    assert queue.reschedule(job, at=at) == 2
    assert queue.reschedule(job, delay=0, group="g") == 1
    other = queue.state("other", job)
    assert (other.state, other.due) == ("delayed", at)
    seen: list[str] = []
    gate = threading.Event()

    def handle(message: Message) -> None:
        seen.append(message.id)
        gate.wait(PATIENCE)

    with running(queue.worker("g", handle)):
        eventually(lambda: seen == [job])
        assert queue.state("g", job).state == "in_flight"
        with pytest.raises(MargayError, match="conflict"):
            queue.cancel(job, group="g")
        gate.set()
    assert queue.state("g", job).state == "settled"


def test_pause_redrive_and_discard(connect: Connect, name: str) -> None:
    queue = create(connect(), name, max_attempts=1)
    ids = [queue.push(n).id for n in range(3)]
    with running(queue.worker("g", lambda _: 1 / 0)):
        eventually(lambda: queue.depth("g").dead == 3)
    dead = queue.state("g", ids[0])
    assert (dead.state, dead.attempts) == ("dead", 1)
    assert dead.error.startswith("ZeroDivisionError")
    queue.pause("g")
    assert (queue.discard("g", []), queue.redrive("g", [])) == (0, 0)
    assert queue.discard("g", ids[:1]) == 1
    assert queue.redrive("g", all=True) == 2
    assert queue.depth("g") == Depth(2, 0, 0, 0, exact=True, paused=True)
    queue.resume("g")
    seen: list[Message] = []
    with running(queue.worker("g", seen.append)):
        eventually(lambda: len(seen) == 2)
    assert sorted(m.id for m in seen) == ids[1:]


def test_group_is_updated_on_request(connect: Connect, server: Server, name: str) -> None:
    queue = create(connect(), name)
    queue.push("job")
    for group in "g", "new":
        queue.create_group(group, max_attempts=3, update=True)
        queue.create_group(group, max_attempts=3)  # any other setting would be a conflict
        assert server.group(name, group)["ready"] == 1
    with pytest.raises(MargayError, match="bad_request"):
        queue.create_group("g", ack_wait=0.001, update=True)


def test_json_values(connect: Connect, name: str) -> None:
    client = connect()
    queue, cache = create(client, name), client.cache(name + "c")
    job = {"größe": [1, None, True], "large": "x" * 20_000}
    queue.push(job)
    queue.push([1.5])
    queue.push_batch([job, NewRecord(7, key="k"), json.dumps("text")])
    seen: list[Message] = []
    with running(queue.worker("g", seen.append)):
        eventually(lambda: len(seen) == 5)
    assert [m.json() for m in sorted(seen, key=lambda m: m.offset)] == [job, [1.5], job, 7, "text"]
    cache.create()
    cache.put("k", job)
    entry = cache.get("k")
    assert entry
    assert entry.json() == job


def test_mistakes_are_refused(connect: Connect, name: str) -> None:
    queue = connect().queue(name)
    mistakes: list[tuple[Callable[[], object], str]] = [
        (lambda: queue.push(None), "not NoneType"),  # type: ignore[arg-type]
        (lambda: queue.push([float("nan")]), "not JSON compliant"),
        (lambda: queue.push_batch({"a": 1}), "list of records"),
        (lambda: queue.cancel("../0"), "SHARD/OFFSET"),
        (lambda: queue.reschedule("0/0"), "either a delay"),
        (lambda: queue.reschedule("0/0", at=datetime.now()), "time zone"),
        (lambda: queue.discard("g"), "all=True"),
        (lambda: queue.discard("g", ["0/0"], all=True), "all=True"),
        (lambda: queue.redrive("g", "0/0"), "list of message ids"),
        (lambda: queue.worker("g", print, rate=0), "positive"),
        (lambda: queue.worker("g", print, time_limit=0), "positive"),
        (lambda: queue.push("job", at=datetime.now()), "time zone"),
        (lambda: queue.worker("g", print, name="ö" * 33), "64 bytes"),
    ]
    for mistake, hint in mistakes:
        with pytest.raises((TypeError, ValueError), match=hint):
            mistake()


def test_rate_spaces_the_handlers(connect: Connect, name: str) -> None:
    queue = create(connect(), name)
    queue.push_batch(range(21))
    starts: list[float] = []
    began = time.monotonic()
    with running(
        queue.worker("g", lambda _: starts.append(time.monotonic()), concurrency=8, rate=40)
    ):
        eventually(lambda: len(starts) == 21)
    assert all(at - began >= n / 40 for n, at in enumerate(sorted(starts)))


def test_slow_rate_leaves_messages_to_other_workers(connect: Connect, name: str) -> None:
    queue = create(connect(), name)
    queue.push_batch(range(5))
    seen: list[margay.Message] = []
    with running(queue.worker("g", seen.append, concurrency=8, rate=1 / 3600)):
        eventually(lambda: seen)
        assert queue.depth("g").ready == 4
    assert len(seen) == 1


def test_postponing_uses_no_attempt(connect: Connect, name: str) -> None:
    queue = create(connect(), name, max_attempts=1)
    job = queue.push("job").id
    attempts: list[int] = []

    def handle(message: Message) -> None:
        attempts.append(message.attempt)
        raise margay.Postpone(0.001 if len(attempts) < 3 else timedelta(hours=1))

    with running(queue.worker("g", handle)):
        eventually(lambda: len(attempts) == 3)
    state = queue.state("g", job)
    assert (attempts, state.state, state.attempts) == ([1, 1, 1], "delayed", 0)


def test_workers_have_their_own_names(connect: Connect, server: Server, name: str) -> None:
    queue = create(connect(), name)
    jobs = [queue.push(n).id for n in range(2)]
    gate = threading.Event()
    named = queue.worker("g", lambda _: gate.wait(PATIENCE), name="größe & 1")
    with running(named), running(queue.worker("g", lambda _: gate.wait(PATIENCE))):
        eventually(lambda: all(queue.state("g", job).worker for job in jobs))
        names = {queue.state("g", job).worker for job in jobs}
        listing = server.run("group", "info", name, "g")
        gate.set()
    (default,) = names - {"größe & 1"}
    assert default.endswith(f"/{os.getpid()}")
    assert all(each in listing for each in names)


def test_push_for_a_time_and_purge(connect: Connect, name: str) -> None:
    queue = create(connect(), name)
    at = datetime.now(timezone(timedelta(hours=2))) + timedelta(days=1)
    ids = [queue.push("shared", at=at).id, queue.push("alone", at=at, idempotency_key="k").id]
    ids += queue.push_batch([NewRecord("line", at=at)]).ids
    for id in ids:
        due = queue.state("g", id).due
        assert due
        assert at <= due < at + timedelta(seconds=PATIENCE)  # it travels to the broker as a delay
    past = queue.push("past", at=at - timedelta(days=2))
    assert queue.state("g", past.id).state == "ready"
    with pytest.raises(MargayError, match="bad_request"):
        queue.push("both", at=at, delay=1)
    assert queue.purge() == 4
    assert queue.depth("g") == Depth(0, 0, 0, 0, exact=True, paused=False)
    assert queue.purge() == 0


def test_batch_reports_its_ids_in_order(connect: Connect, proxy: Proxy, name: str) -> None:
    queue = connect(url=proxy.url).queue(name)
    queue.create(shards=3)
    proxy.lose = [b"/messages"]
    ids = queue.push_batch(NewRecord(n, key=str(n)) for n in range(20)).ids
    seen: list[Message] = []
    with running(queue.worker("g", seen.append, create_group=True)):
        eventually(lambda: len(seen) >= 20)
    assert {m.json(): m.id for m in seen} == dict(enumerate(ids))
    assert queue.push_batch([]).ids == []


def test_declarations_ignore_omitted_settings(connect: Connect, server: Server, name: str) -> None:
    queue = create(connect(), name, max_attempts=3)
    queue.create_schedule("s", "tick", every=3600, priority=5, headers={"h": "v"})
    server.run("queue", "update", name, "--max-age", "7d", "--yes")
    queue.create()
    queue.create_group("g")
    assert queue.create_schedule("s", "tick", every=3600).priority == 5
    with pytest.raises(MargayError, match=r"already_exists.*max_age"):
        queue.create(max_age="1d")
    with pytest.raises(MargayError, match=r"bad_request.*shards"):
        queue.create(shards=9, update=True)
    queue.create(max_age="1d", update=True)
    queue.create(max_age="1d")
    assert queue.create_schedule("s", "tick", every=3600, update=True).priority == 0
