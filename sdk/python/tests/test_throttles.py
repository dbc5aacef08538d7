# SPDX-License-Identifier: Apache-2.0
"""A group's throttle: its setting, and what workers run under it."""

import json
import threading
import time
from typing import Any

import pytest
from conftest import Connect
from harness import PATIENCE, Server, eventually
from test_worker import running

from margay import MargayError, Message


def test_set_change_and_remove(connect: Connect, server: Server, name: str) -> None:
    def settings() -> Any:
        return json.loads(server.run("group", "info", name, "g", "-o", "json"))["settings"]

    queue = connect().queue(name)
    queue.create(shards=2)
    queue.create_group("g", throttle={"max_running": 4, "key_rate": "2/s"})
    queue.create_group("g", max_attempts=3, update=True)
    assert settings()["throttle"] == {"max_running": 4, "key_rate": "2/1s"}

    queue.set_throttle("g", rate="100/m", burst=5)
    bad: list[dict[str, Any]] = [{"max_running": 1}, {"key_rate": "fast"}, {"key_burst": 2}]
    for limits in bad:
        with pytest.raises(MargayError, match=next(iter(limits))):
            queue.set_throttle("g", **limits)
    bad = [{"maxRunning": 2}, {"rate": 20}, {"burst": True}]
    for limits in bad:
        with pytest.raises(TypeError, match=next(iter(limits))):
            queue.set_throttle("g", **limits)
    assert settings()["throttle"] == {"rate": "100/1m", "burst": 5}

    queue.set_throttle("g")
    assert "throttle" not in settings()
    assert settings()["max_attempts"] == 3


def test_workers_together_run_max_running(connect: Connect, name: str) -> None:
    lock, full = threading.Lock(), threading.Event()
    now = most = done = 0

    def handle(_: Message) -> None:
        nonlocal now, most, done
        with lock:
            now += 1
            most = max(most, now)
            if now == 3:
                full.set()
        full.wait(PATIENCE)
        time.sleep(0.01)
        with lock:
            now -= 1
            done += 1

    queue = connect().queue(name)
    queue.create()
    queue.create_group("g", throttle={"max_running": 3})
    queue.push_batch(["v"] * 30)
    first, second = (queue.worker("g", handle, concurrency=4) for _ in range(2))
    with running(first), running(second):
        eventually(lambda: done == 30)
    assert most == 3


def test_rate_bounds_the_starts_of_all_workers(connect: Connect, name: str) -> None:
    starts: list[float] = []
    queue = connect().queue(name)
    queue.create()
    queue.create_group("g", throttle={"rate": "40/s"})

    def handle(_: Message) -> None:
        starts.append(time.monotonic())

    first, second = (queue.worker("g", handle, concurrency=4) for _ in range(2))
    with running(first), running(second):
        began = time.monotonic()
        queue.push_batch(["v"] * 20)
        eventually(lambda: len(starts) == 20)
    for earlier, start in enumerate(sorted(starts)):
        assert start - began >= earlier / 40 - 0.015


def test_busy_worker_leaves_the_slots_to_others(connect: Connect, name: str) -> None:
    """Quick jobs make a worker fetch ahead, which would occupy the slots that it cannot use."""
    held: list[int] = []
    queue = connect().queue(name)
    queue.create()
    queue.create_group("g", throttle={"max_running": 8})
    queue.push_batch(["v"] * 40)

    def handle(_: Message) -> None:
        held.append(queue.depth("g").in_flight)

    with running(queue.worker("g", handle)):
        eventually(lambda: len(held) == 40)
    # Besides the running job, only finished ones whose acks are in flight may hold a slot.
    assert sorted(held)[len(held) // 2] <= 2
