# SPDX-License-Identifier: Apache-2.0
"""Calls and their replies."""

import asyncio
import contextlib
import pickle
import re
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from conftest import Connect
from harness import JOINED, PATIENCE, Proxy, Server, eventually
from stand_ins import Serve, problem, response

import margay
from margay import CallError, MargayError, Message, _aio_pool, _attempts, _calls, _pool, _replies
from margay._http import Request


def create(client: margay.Client, name: str) -> margay.Queue:
    queue = client.queue(name)
    queue.create(shards=2)
    queue.create_group("g", max_attempts=1, ack_wait=3600)
    return queue


@contextlib.contextmanager
def working(
    queue: margay.Queue, handler: Callable[[Message], object], **options: Any
) -> Iterator[None]:
    worker = queue.worker("g", handler, **{"reply_with_result": True, **options})
    thread = threading.Thread(target=worker.run)
    thread.start()
    try:
        yield
    finally:
        worker.stop()
        thread.join()


def failure(action: Callable[[], object]) -> CallError:
    with pytest.raises(CallError) as raised:
        action()
    return raised.value


@pytest.mark.parametrize("key", [None, "alone"])
def test_each_attempt_sends_the_rest_of_a_deadline(
    connect: Connect, name: str, key: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: list[float] = []
    outage = 0.1
    begin = _attempts.Attempts.request

    def refuse_first(attempts: _attempts.Attempts[Any]) -> Request:
        request = begin(attempts)
        if within := re.search(r"reply_within\W+([\d.]+)s", f"{request.target} {request.body!r}"):
            sent.append(float(within[1]))
            if len(sent) == 1:
                time.sleep(outage)
                raise MargayError("unavailable", "the node is down", retryable=True)
        return request

    monkeypatch.setattr(_attempts.Attempts, "request", refuse_first)
    queue = create(connect(), name)
    with working(queue, lambda _: "done"):
        assert queue.call("job", timeout=PATIENCE, idempotency_key=key).value == b"done"
    assert sent[1] < PATIENCE - outage


def test_replies(connect: Connect, name: str) -> None:
    queue = create(connect(), name)
    results = {"binary": b"\xff\x00", "json": {"a": [1]}, "empty": "", "none": None}
    with working(queue, lambda m: results[m.text]):
        replies = {kind: queue.call(kind, timeout=None) for kind in results}
    assert {kind: (reply.state, reply.value) for kind, reply in replies.items()} == {
        "binary": ("replied", b"\xff\x00"),
        "json": ("replied", b'{"a":[1]}'),
        "empty": ("replied", b""),
        "none": ("acked", b""),
    }


def test_result_is_ignored_by_default(connect: Connect, name: str) -> None:
    queue = create(connect(), name)
    with working(queue, lambda _: object(), reply_with_result=False):
        assert queue.call("v", timeout=PATIENCE).state == "acked"


def test_failures_have_their_reasons(connect: Connect, name: str) -> None:
    def handle(message: Message) -> object:
        if message.text == "reject":
            raise margay.Reject("no such image")
        return b"x" * (2**20 + 1) if message.text == "large" else {1, 2}

    queue = create(connect(), name)
    with working(queue, handle):
        rejected = failure(lambda: queue.call("reject", timeout=PATIENCE))
        large = failure(lambda: queue.call("large", timeout=PATIENCE))
        failed = failure(lambda: queue.call("set", timeout=PATIENCE))
    assert (rejected.state, rejected.reason) == ("rejected", "no such image")
    assert large.state == "rejected"
    assert large.reason == "the reply of 1048577 bytes exceeds the limit of 1048576"
    assert (failed.state, failed.reason[:9]) == ("failed", "TypeError")
    assert vars(pickle.loads(pickle.dumps(rejected))) == vars(rejected)


def test_reply_by_ticket(connect: Connect, name: str) -> None:
    queue = create(connect(), name)
    job, batch = queue.push("a", keep_reply=3600), queue.push_batch(["b"], keep_reply=3600)
    ticket, (cancelled,) = job.ticket, batch.tickets
    for wrong in job.id, "0" + ticket, queue.push("no call").ticket:
        with pytest.raises(ValueError, match="ticket"):
            queue.reply(wrong)
    assert failure(lambda: queue.reply(ticket, timeout=0)).state == "pending"
    pending = failure(lambda: queue.reply(ticket, timeout=0.01))
    assert (pending.ticket, pending.state, pending.code) == (ticket, "pending", "timeout")
    queue.cancel(batch.ids[0])
    assert failure(lambda: queue.reply(cancelled, timeout=PATIENCE)).state == "cancelled"
    with working(queue, lambda m: m.text.upper()):
        assert connect().queue(name).reply(ticket, timeout=PATIENCE).text == "A"
    assert queue.reply(ticket, timeout=0).text == "A"
    other = create(connect(), name + "-other")
    with pytest.raises(MargayError) as raised:
        queue.reply(other.push("a", keep_reply=3600).ticket, timeout=PATIENCE)
    assert (raised.value.code, list(raised.value.details)) == ("not_found", ["ticket"])


def test_timeout_is_the_default_ttl(connect: Connect, name: str) -> None:
    queue, timeout = create(connect(), name), 0.1
    while True:
        with pytest.raises(MargayError) as raised:
            queue.call("v", timeout=timeout, keep_reply=3600)
        if isinstance(error := raised.value, CallError):
            break
        timeout *= 2  # it has ended during the push
    assert failure(lambda: queue.reply(error.ticket, timeout=PATIENCE)).state == "expired"


def test_call_needs_one_group(connect: Connect, name: str) -> None:
    queue = connect().queue(name)
    queue.create()
    with pytest.raises(MargayError) as raised:
        queue.call("v", timeout=PATIENCE)
    assert (raised.value.code, list(raised.value.details)) == ("not_found", ["group"])
    queue.create_group("g")
    queue.create_group("audit")
    with pytest.raises(MargayError) as raised:
        queue.call("v", timeout=PATIENCE)
    assert not isinstance(raised.value, CallError)
    with working(queue, lambda _: "r"):
        assert queue.call("v", timeout=PATIENCE, reply_from="g").text == "r"
    with pytest.raises(TypeError, match="use 'timeout'"):
        queue.call("v", timeuot=1)  # type: ignore[call-arg]


@pytest.mark.skipif(JOINED, reason="the proxy cannot read TLS")
def test_retried_call_is_stored_once(connect: Connect, name: str, proxy: Proxy) -> None:
    queue, seen = create(connect(), name), list[str]()

    def handle(message: Message) -> str:
        seen.append(message.id)
        return "r"

    proxy.lose = [b"/messages", b"/replies"]
    with working(queue, handle):
        reply = connect(url=proxy.url).queue(name).call("v", timeout=PATIENCE)
        eventually(lambda: queue.depth("g").ready == 0)
    assert (reply.text, seen, proxy.lose) == ("r", [reply.id], [])


def test_wait_outlasts_its_token(connect: Connect, serve: Serve) -> None:
    def respond(head: str) -> str:
        if "Bearer new" in head:
            return response('{"items":[{"id":"0/1","ticket":"0/1@any","state":"acked"}]}')
        tokens.append("new")
        return problem(401, "unauthenticated", "fatal", "the token has expired")

    tokens = ["old"]
    queue = connect(url=serve(respond)[0], token=lambda: tokens[-1]).queue("q")
    assert queue.reply("0/1@any", timeout=PATIENCE).state == "acked"


def test_large_replies_are_settled_apart(server: Server, name: str) -> None:
    with margay.connect(context=server.context) as client, ThreadPoolExecutor(8) as callers:
        queue, together = create(client, name), threading.Barrier(8)

        def handle(message: Message) -> bytes:
            together.wait(PATIENCE)
            return message.value * 10**6

        with working(queue, handle, concurrency=8):
            replies = callers.map(lambda n: queue.call(n, timeout=PATIENCE), range(8))
            assert all(reply.text == str(n) * 10**6 for n, reply in enumerate(replies))


def test_many_calls_share_connections(server: Server, name: str) -> None:
    count = 2000

    async def main() -> None:
        async with margay.aio.connect(context=server.context) as client:
            queue = client.queue(name)
            calls = asyncio.gather(*(queue.call(n, timeout=None) for n in range(count)))
            while (await queue.depth("g")).ready < count:  # noqa: ASYNC110 - the server has no event
                await asyncio.sleep(0.05)
            assert len(client._http._own().open) < 70  # pushes have 64 slots

            async def double(message: Message) -> int:
                return int(message.text) * 2

            worker = queue.worker("g", double, concurrency=50, reply_with_result=True)
            running = asyncio.create_task(worker.run())
            assert [reply.json() for reply in await calls] == [n * 2 for n in range(count)]
            worker.stop()
            await running
            assert not client._awaiter._by_target

    with margay.connect(context=server.context) as client:
        create(client, name)
    asyncio.run(asyncio.wait_for(main(), PATIENCE))


def test_late_callers_share_a_short_poll_and_are_then_merged() -> None:
    with margay.connect(url="http://127.0.0.1:1", token="t") as client:
        polls = _replies.Polls[None](_calls.Log(client._session, "queues", "q"), "t")
    started = []
    for n in range(6):
        polls.add(_replies.Waiter(f"0/{n}", float("inf"), None))
        if poll := polls.take():
            started.append(poll)
    assert [poll.short for poll in started] == [False, False, False, True]
    assert polls.done(started[0], {}) == []
    assert polls.take() is None
    assert [w.ticket for w in polls.done(started[3], {"0/3": {"state": "acked"}})] == ["0/3"]
    merged = polls.take()
    assert merged
    assert (merged.tickets, merged.short) == (["0/4", "0/5", "0/0"], False)


def test_close_during_a_dial_leaves_no_connection(
    server: Server, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The thread that polls for replies may be connecting when its client closes."""
    client, connect = margay.connect(context=server.context), _pool.DirectConnection
    made = []

    def close_and_connect(*arguments: Any) -> _pool.DirectConnection:
        client.close()
        made.append(connect(*arguments))
        return made[-1]

    monkeypatch.setattr(_pool, "DirectConnection", close_and_connect)
    with pytest.raises(RuntimeError, match="closed"):
        client.queue(name).create()
    assert [connection._socket.fileno() for connection in made] == [-1]


def test_close_during_an_async_dial_sends_no_request(
    server: Server, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    client, connect = margay.aio.connect(context=server.context), _aio_pool.DirectConnection.open

    async def close_and_connect(*arguments: Any) -> _aio_pool.DirectConnection:
        await client.aclose()
        return await connect(*arguments)

    monkeypatch.setattr(_aio_pool.DirectConnection, "open", close_and_connect)
    with pytest.raises(RuntimeError, match="closed"):
        asyncio.run(client.queue(name).create())
