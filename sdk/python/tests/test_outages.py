# SPDX-License-Identifier: Apache-2.0
"""Deadlines, interrupts and dials while a gateway or the resolver fails."""

import asyncio
import json
import re
import signal
import socket
import threading
import time
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest
from conftest import Connect, every_loop
from harness import PATIENCE, Proxy, Server, eventually
from stand_ins import Serve, problem, response, text

import margay
from margay import MargayError, _dial, _names


class SoftTimeLimitExceeded(Exception):
    pass


@pytest.mark.parametrize("kind", [SoftTimeLimitExceeded, TimeoutError])
@pytest.mark.parametrize("proxied", [False, True])
def test_exception_of_a_signal_handler_propagates(
    serve: Serve, monkeypatch: pytest.MonkeyPatch, kind: type[Exception], proxied: bool
) -> None:
    caller, raised = threading.get_ident(), threading.Event()

    def interrupt(*_: object) -> None:
        if not raised.is_set():
            raised.set()
            raise kind

    def respond(_: str) -> str:
        while not raised.wait(0.02):  # a signal just before the read does not interrupt it
            signal.pthread_kill(caller, signal.SIGURG)
        return response('{"shard":0,"offset":0,"duplicate":true}')

    url, _ = serve(respond)
    if proxied:
        monkeypatch.setenv("all_proxy", url)
        url = "http://gateway.invalid"
    previous = signal.signal(signal.SIGURG, interrupt)
    try:
        with margay.connect(url=url, token="t", allow_plain=True) as client, pytest.raises(kind):
            client.queue("q").push("job")
    finally:
        signal.signal(signal.SIGURG, previous)


@pytest.mark.parametrize("key", [None, "chosen"])
def test_backoff_holds_up_no_other_call(serve: Serve, key: str | None) -> None:
    full = problem(429, "storage_full", "refused", "the queue is full", "Retry-After: 3600\r\n")
    url, heads = serve(lambda head: full if "/queues/" in head else response("v"))

    async def main() -> None:
        async with margay.aio.connect(url=url, token="t", retry_for=7200) as client:
            queue, cache = client.queue("q"), client.cache("c")
            pushes = asyncio.gather(*(queue.push(n, idempotency_key=key) for n in range(100)))
            await asyncio.to_thread(eventually, lambda: len(heads) >= 100)
            assert await cache.get("k")
            assert await cache.put("k", "v") == 1
            pushes.cancel()
            await asyncio.gather(pushes, return_exceptions=True)

    asyncio.run(main())


@pytest.mark.parametrize("key", [None, "chosen"])
def test_waiting_calls_fail_with_those_of_a_frozen_gateway(serve: Serve, key: str | None) -> None:
    url, heads = serve(lambda _: "")

    async def main() -> list[object]:
        async with margay.aio.connect(url=url, token="t", retry_for=0.2, timeout=0.3) as client:
            pushes = [client.queue("q").push(n, idempotency_key=key) for n in range(1000)]
            return list(await asyncio.gather(*pushes, return_exceptions=True))

    assert {type(result) for result in asyncio.run(main())} == {MargayError}
    assert len(heads) <= 64  # one round of timeouts, not sixteen


def test_outage_fails_shared_pushes_that_have_no_time_left(serve: Serve) -> None:
    url, heads = serve(lambda _: problem(503, "unavailable", "refused", "no leader"))

    async def main() -> list[object]:
        async with margay.aio.connect(url=url, token="t", retry_for=0) as client:
            pushes = [client.queue("q").push(n) for n in range(100)]
            return list(await asyncio.gather(*pushes, return_exceptions=True))

    assert {type(result) for result in asyncio.run(main())} == {MargayError}
    assert len(heads) == 1  # and not one more for each push


def test_waiting_for_a_healthy_gateway_is_no_failure(serve: Serve) -> None:
    url, _ = serve(lambda _: response("v"))

    async def main() -> None:
        async with margay.aio.connect(url=url, token="t", retry_for=0) as client:
            assert all(await asyncio.gather(*(client.cache("c").get("k") for _ in range(200))))

    asyncio.run(main())


def test_retries_share_requests(server: Server, proxy: Proxy, name: str) -> None:
    async def main() -> list[margay.Ack]:
        async with margay.aio.connect(context=server.context, url=proxy.url) as client:
            queue = client.queue(name)
            await queue.create(shards=1)
            proxy.lose = [b"/messages"] * 8
            return await asyncio.gather(*(queue.push(n) for n in range(1000)))

    assert sorted(ack.offset for ack in asyncio.run(main())) == list(range(1000))
    assert proxy.requests < 128  # the records of a single request


def test_cancelled_push_is_not_repeated(serve: Serve) -> None:
    cancelled = threading.Event()

    def respond(_: str) -> str:
        if len(heads) > 1:
            ack = {"shard": 0, "offset": 0, "duplicate": False}
            return response(json.dumps({"results": [ack]}))
        cancelled.wait(PATIENCE)
        return response("bad gateway", 502)

    async def main() -> None:
        async with margay.aio.connect(url=url, token="t") as client:
            unwanted, wanted = (asyncio.create_task(client.queue("q").push(n)) for n in range(2))
            await asyncio.to_thread(eventually, lambda: heads)
            unwanted.cancel()
            await asyncio.wait([unwanted])
            cancelled.set()
            await wanted

    url, heads = serve(respond)
    asyncio.run(main())
    assert re.findall(r"sequence=([\d,]+)", "".join(heads)) == ["1,2", "2"]


class Resolver:
    """Resolves one name to ports on the loopback address, while `responding` is set."""

    def __init__(self, name: str) -> None:
        self.url = f"http://{name}.invalid"
        self.ports: list[int] = []
        self.error: OSError | None = None
        self.responding = threading.Event()
        self.responding.set()
        self.lookups = 0

    def getaddrinfo(self, *_: object, **__: object) -> list[Any]:
        responding = self.responding
        self.lookups += 1
        assert responding.wait(PATIENCE)
        if self.error:
            raise self.error
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", p)) for p in self.ports]


@pytest.fixture
def resolver(monkeypatch: pytest.MonkeyPatch, name: str, serve: Serve) -> Iterator[Resolver]:
    resolver = Resolver(name)
    resolver.ports = [int(serve(lambda _: response("v"))[0].rpartition(":")[2])]
    monkeypatch.setattr(socket, "getaddrinfo", resolver.getaddrinfo)
    yield resolver
    resolver.responding.set()


@every_loop
def test_last_address_serves_while_the_resolver_fails(connect: Connect, resolver: Resolver) -> None:
    def get() -> str | None:
        return text(connect(url=resolver.url, allow_plain=True))

    assert get() == "v"
    resolver.error = socket.gaierror(socket.EAI_AGAIN, "try again")
    assert get() == "v"
    resolver.responding.clear()
    assert [get(), get()] == ["v", "v"]
    assert resolver.lookups <= 3  # the last two dials share one


@every_loop
def test_lookup_outlives_its_dial(connect: Connect, resolver: Resolver) -> None:
    resolver.responding.clear()
    with pytest.raises(MargayError, match="the resolver has not responded"):
        text(connect(url=resolver.url, allow_plain=True, timeout=0.05))
    eventually(lambda: resolver.lookups)
    first, resolver.responding = resolver.responding, threading.Event()  # later lookups hang
    first.set()
    assert text(connect(url=resolver.url, allow_plain=True)) == "v"


@every_loop
def test_dial_passes_dead_addresses(
    connect: Connect, resolver: Resolver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("margay._dial.CONNECT_TIMEOUT", PATIENCE)
    with socket.socket() as silent, socket.socket() as filler, socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        silent.bind(("127.0.0.1", 0))
        silent.listen(0)
        filler.connect(silent.getsockname())  # a full backlog drops further attempts
        resolver.ports[:0] = [silent.getsockname()[1], refusing.getsockname()[1]]
        began = time.monotonic()
        assert text(connect(url=resolver.url, allow_plain=True, timeout=PATIENCE)) == "v"
        assert time.monotonic() - began < PATIENCE


def test_blocked_event_loop_does_not_time_out_a_dial(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 0.0
    monkeypatch.setattr(_dial, "time", SimpleNamespace(monotonic=lambda: now))
    connect = _dial._connect

    async def connect_after_a_stall(endpoint: _names.Endpoint) -> socket.socket:
        nonlocal now
        now += 60  # other tasks have held the loop for a minute
        await asyncio.sleep(2 * _dial._STAGGER)  # so that the dial checks its deadline first
        return await connect(endpoint)

    monkeypatch.setattr(_dial, "_connect", connect_after_a_stall)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        host, port = listener.getsockname()
        with asyncio.run(_dial.dial_async(host, port, PATIENCE)) as sock:
            assert sock.getpeername() == (host, port)
