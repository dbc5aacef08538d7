# SPDX-License-Identifier: Apache-2.0
import json
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone

import pytest
from conftest import Connect
from harness import Server, eventually
from stand_ins import Serve, response

import margay
from margay import MargayError, Message


def test_schedule_lifecycle(connect: Connect, name: str) -> None:
    queue = connect().queue(name)
    queue.create()
    for _ in range(2):
        nightly = queue.create_schedule("nightly", b"\xff", cron="0 3 * * *", zone="Asia/Tokyo")
    assert nightly.next
    assert (nightly.next.hour, nightly.value, nightly.last) == (18, b"\xff", None)
    with pytest.raises(MargayError, match="different settings"):
        queue.create_schedule("nightly", "x", every=3600)
    with pytest.raises(MargayError, match="never comes"):
        queue.create_schedule("other", "x", cron="0 0 30 2 *")
    queue.create_schedule("nightly", "x", every=timedelta(hours=1), headers={"a": "b"}, update=True)
    assert queue.pause_schedule("nightly").paused
    assert queue.run_schedule("nightly") == "0/0"
    assert queue.resume_schedule("nightly").next
    assert [(s.name, s.every, s.headers) for s in queue.schedules()] == [
        ("nightly", "1h", {"a": b"b"})
    ]
    queue.delete_schedule("nightly")
    with pytest.raises(MargayError, match="no schedule"):
        queue.get_schedule("nightly")


def test_message_carries_its_tick(server: Server, name: str) -> None:
    got: list[Message] = []
    with margay.connect(context=server.context) as client, ThreadPoolExecutor() as pool:
        queue = client.queue(name)
        queue.create()
        queue.push("plain")
        began = datetime.now(timezone.utc)
        queue.create_schedule("often", "x", cron="* * * * * *", zone="Asia/Kolkata")
        worker = queue.worker("g", got.append, create_group=True)
        running = pool.submit(worker.run)
        try:
            eventually(lambda: len(got) >= 2)
        finally:
            worker.stop()
        running.result()
    assert (got[0].schedule, got[0].tick) == (None, None)
    assert got[1].schedule == "often"
    assert got[1].tick
    assert got[1].tick.utcoffset() == timedelta(hours=5.5)
    assert began - timedelta(seconds=1) < got[1].tick <= got[1].append_time


def test_equal_declarations_do_not_conflict(connect: Connect, name: str) -> None:
    queue = connect().queue(name)
    queue.create()
    for order in "xy", "yx":
        both = dict.fromkeys(order, "é")
        stored = queue.create_schedule("s", both, every=3600, headers=both, ttl=300, priority=2)
    assert (stored.text, stored.ttl, stored.priority) == ('{"x":"é","y":"é"}', "5m", 2)
    assert repr(stored).startswith("<Schedule s every 1h, next at 2")


def test_client_lists_the_schedules_of_all_queues(connect: Connect, name: str) -> None:
    client = connect()
    for queue in client.queue(name + "b"), client.queue(name + "a"):
        queue.create(shards=1)
        queue.create_schedule("s", "tick", every=3600)
    listed = [(s.queue, s.name, s.every) for s in client.schedules() if s.queue.startswith(name)]
    assert listed == [(name + "a", "s", "1h"), (name + "b", "s", "1h")]


def test_incomplete_list_fails_after_its_items(connect: Connect, serve: Serve) -> None:
    pages = [
        {"items": [], "unreachable": [{"queue": "emails", "error": "no leader"}], "next": "c"},
        {"items": [{"queue": "q", "name": "s", "paused": True, "ticks": 0}], "unreachable": []},
    ]
    url, _ = serve(lambda head: response(json.dumps(pages["cursor=c" in head])))
    schedules = connect(url=url).schedules()
    assert next(schedules).name == "s"
    with pytest.raises(MargayError, match=r"unavailable.*emails"):
        next(schedules)
