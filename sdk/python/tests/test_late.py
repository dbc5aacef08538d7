# SPDX-License-Identifier: Apache-2.0
"""Requests that arrive after their retries, and commands whose responses are lost."""

import re
import time

import pytest
from conftest import Connect
from harness import Proxy, eventually
from test_worker import create, running

from margay import MargayError


@pytest.mark.parametrize("key", [None, "own key"])
def test_refused_lock_is_not_taken_later(
    connect: Connect, proxy: Proxy, name: str, key: str | None
) -> None:
    locks = connect(url=proxy.url).cache(name)
    locks.create(shards=1)
    locks.put("lock", "holder")
    proxy.hold = [b"PUT /"] * 2
    assert locks.compare_and_set("lock", "late", version=0, idempotency_key=key) is None
    locks.delete("lock")
    assert min(proxy.deliver(), proxy.deliver()) >= 400
    assert locks.get("lock") is None
    taken = locks.compare_and_set("lock", "again", version=0, idempotency_key=key)
    assert taken is not None
    repeat = locks.compare_and_set("lock", "again", version=0, idempotency_key=key)
    assert repeat == (taken if key else None)


def test_repeat_with_the_errors_key_fences_too(connect: Connect, proxy: Proxy, name: str) -> None:
    locks = connect().cache(name)
    locks.create(shards=1)
    locks.put("lock", "holder")
    proxy.hold = [b"PUT /"]
    with pytest.raises(MargayError, match="may have happened") as raised:
        connect(url=proxy.url, retry_for=0).cache(name).compare_and_set("lock", "late", version=0)
    key = raised.value.idempotency_key
    assert locks.compare_and_set("lock", "late", version=0, idempotency_key=key) is None
    locks.delete("lock")
    proxy.deliver()
    assert locks.get("lock") is None


def test_push_expires(connect: Connect, proxy: Proxy, name: str) -> None:
    queue = create(connect(url=proxy.url), name)
    proxy.hold = [b"/messages"]
    queue.push("job")
    # To the gateway, an earlier date is the same as a delay of 125 s.
    (sent,) = re.findall(rb"Margay-Sent: (\d+)", proxy.held[0])
    proxy.held[0] = proxy.held[0].replace(sent, b"%d" % (int(sent) - 125_000))
    assert proxy.deliver() == 408
    assert queue.depth("g").ready == 1


def test_wrong_clock_fails_no_call(
    connect: Connect, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    create(connect(), name).push("first")
    monkeypatch.setattr(time, "time", lambda: 1e9)
    assert connect(retry_for=0, deduplicate=False).queue(name).push("job").offset == 1
    assert connect().queue(name).push("job").offset == 2


def test_repeated_command_has_its_first_result(connect: Connect, proxy: Proxy, name: str) -> None:
    queue = create(connect(url=proxy.url), name, max_attempts=1)
    ids = [queue.push(n).id for n in range(3)]
    proxy.lose = [b"/cancel", b"/discard", b"/redrive", b"/run", b"DELETE /", b"/cancel"]
    assert queue.cancel(ids[0]) == 1
    with running(queue.worker("g", lambda _: 1 / 0)):
        eventually(lambda: queue.depth("g").dead == 2)
    assert connect(url=proxy.url).queue(name).discard("g", ids[1:2]) == 1  # as a first call
    assert queue.redrive("g", all=True) == 1
    queue.create_schedule("s", "tick", every=86400)
    queue.run_schedule("s")
    queue.delete_schedule("s")
    with pytest.raises(MargayError) as raised:
        queue.cancel(ids[0])
    assert (raised.value.code, raised.value.may_have_happened) == ("not_found", False)
    assert (proxy.lose, queue.depth("g").ready) == ([], 2)


def test_run_in_doubt_is_repeated_with_its_key(connect: Connect, proxy: Proxy, name: str) -> None:
    queue = create(connect(), name)
    queue.create_schedule("s", "tick", every=86400)
    proxy.lose = [b"/run"]
    with pytest.raises(MargayError, match="may have happened") as raised:
        connect(url=proxy.url, retry_for=0).queue(name).run_schedule("s")
    assert queue.run_schedule("s", idempotency_key=raised.value.idempotency_key) == "0/0"
    assert queue.depth("g").ready == 1

    proxy.hold = [b"/run"]  # it would push if the schedule were created in time
    with pytest.raises(MargayError, match=r"^not_found.*may have happened"):
        connect(url=proxy.url).queue(name).run_schedule("missing")


def test_late_settings_undo_no_later_ones(connect: Connect, proxy: Proxy, name: str) -> None:
    queue = connect(url=proxy.url).queue(name)
    for max_age in "1h", "2h":  # the first creates the queue
        proxy.hold = [b"PUT "]
        queue.create(max_age=max_age, update=True)
    proxy.lose = [b"PUT "]
    queue.create(max_age="7d", update=True)
    assert [proxy.deliver(), proxy.deliver()] == [412, 412]
    queue.create(max_age="7d")


def test_late_command_undoes_no_later_call(connect: Connect, proxy: Proxy, name: str) -> None:
    queue = create(connect(url=proxy.url), name)
    queue.push_batch(range(3))
    proxy.hold = [b"/pause", b"/purge?before"]
    queue.pause("g")
    assert queue.purge() == 3
    queue.resume("g")
    queue.push("later")
    proxy.deliver()
    proxy.deliver()
    depth = queue.depth("g")
    assert (depth.paused, depth.ready) == (False, 1)
