# SPDX-License-Identifier: Apache-2.0
"""Puts and gets that share requests. The first put of a burst has one of its own."""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from conftest import Connect
from harness import PATIENCE, Proxy, Server
from stand_ins import Serve, response

import margay
from margay import MargayError


def fields(entry: margay.Entry | None) -> tuple[bytes, bytes, int, int | None] | None:
    """Returns an entry's key, value, version and remaining hours."""
    if entry is None:
        return None
    hours = round((entry.expires.timestamp() - time.time()) / 3600) if entry.expires else None
    return entry.key_bytes, entry.value, entry.version, hours


def routes(heads: list[str]) -> list[str]:
    """Removes the heads, and returns the last segments of their paths."""
    taken, heads[:] = heads[:], []
    return [head.partition("?")[0].rpartition("/")[2] for head in taken]


def test_puts_and_gets_share_requests(server: Server, proxy: Proxy, name: str) -> None:
    async def access() -> None:
        async with margay.aio.connect(context=server.context, url=proxy.url) as client:
            cache = client.cache(name)
            await cache.create(shards=1, ttl=3600)
            proxy.requests = 0
            puts = [
                cache.put("first", "v"),
                cache.put("a,b&c+ é", "語"),
                cache.put("empty", "", ttl="none"),
                cache.put(b"\xff", b"\xff\0", ttl=7200),
            ]
            versions = await asyncio.gather(*puts)
            assert proxy.requests == 2
            await cache.put("large", "x" * 20_000)
            keys: list[str | bytes] = ["a,b&c+ é", "empty", b"\xff", "large", "missing"]
            proxy.lose = [b"/values?"]
            assert [fields(entry) for entry in await asyncio.gather(*map(cache.get, keys))] == [
                ("a,b&c+ é".encode(), "語".encode(), versions[1], 1),
                (b"empty", b"", versions[2], None),
                (b"\xff", b"\xff\0", versions[3], 2),
                (b"large", b"x" * 20_000, 5, 1),
                None,
            ]
            assert not proxy.lose

    asyncio.run(access())


def test_refused_put_fails_alone(server: Server, name: str) -> None:
    async def put() -> None:
        async with margay.aio.connect(context=server.context) as client:
            cache = client.cache(name)
            await cache.create(shards=1, max_keys=1)
            await cache.put("k", "first")
            zeros: list[Any] = [0, 1e-9, "0s"]
            puts = [cache.put("", "v"), *(cache.put("k", "v", ttl=ttl) for ttl in zeros)]
            puts += [cache.put("", "v"), cache.put("another", "v"), cache.put("k", "second")]
            results = await asyncio.gather(*puts, return_exceptions=True)
            entry = await cache.get("k")
            assert entry
            assert entry.text == "second"
            outcomes = [getattr(result, "code", result) for result in results]
            assert outcomes == [*["bad_request"] * 5, "too_many", entry.version]

    asyncio.run(put())


def test_puts_are_stored_once_despite_lost_responses(
    connect: Connect, proxy: Proxy, name: str
) -> None:
    cache = connect(url=proxy.url).cache(name)
    cache.create(shards=1)
    proxy.lose = [b"/records"] * 5
    keys = [f"k{n:03}" for n in range(300)]
    with ThreadPoolExecutor(32) as threads:
        versions = list(threads.map(cache.put, keys, keys))
    assert [entry.version for entry in cache.list()] == versions
    assert (max(versions), proxy.lose) == (len(keys), [])


def test_lone_puts_take_the_route_for_a_key(connect: Connect, serve: Serve) -> None:
    url, heads = serve(lambda _: response(""))
    cache = connect(url=url).cache("c")
    assert [cache.put("k", "v"), cache.put("k", "v")] == [1, 1]
    assert routes(heads) == ["key", "key"]


def test_error_key_repeats_a_shared_put_without_undoing_a_later_one(
    server: Server, proxy: Proxy, name: str
) -> None:
    async def put() -> None:
        async with margay.aio.connect(context=server.context, url=proxy.url, retry_for=0) as client:
            cache = client.cache(name)
            await cache.create(shards=1)
            proxy.lose = [b"/records"]
            puts = [cache.put(key, "old") for key in "ab"]
            _, error = await asyncio.gather(*puts, return_exceptions=True)
            old = await cache.get("b")
            assert old
            assert isinstance(error, MargayError)
            await cache.put("b", "new")
            assert await cache.put("b", "old", idempotency_key=error.idempotency_key) == old.version
            assert fields(await cache.get("b")) == (b"b", b"new", 3, None)

    asyncio.run(put())


def test_gets_go_alone_for_a_while_after_a_refusal(serve: Serve) -> None:
    url, heads = serve(lambda head: response("", 414) if "/values" in head else response("v"))

    async def get() -> None:
        async with margay.aio.connect(url=url, token="t") as client:
            for want in ["values", "key", "key"], ["key", "key"]:
                entries = await asyncio.gather(*map(client.cache("c").get, "ab"))
                assert [entry and entry.text for entry in entries] == ["v", "v"]
                assert routes(heads) == want

    asyncio.run(get())


@pytest.mark.parametrize("stem", ["k", "/" * 120])
def test_shared_gets_keep_within_limits_and_fail_once_in_an_outage(serve: Serve, stem: str) -> None:
    url, heads = serve(lambda _: response("", 503))

    async def get() -> list[object]:
        async with margay.aio.connect(url=url, token="t", retry_for=0) as client:
            gets = [client.cache("c").get(f"{stem}{n:03}") for n in range(96)]
            return list(await asyncio.gather(*gets, return_exceptions=True))

    assert {getattr(error, "code", None) for error in asyncio.run(get())} == {"unavailable"}
    assert all(head.count("key=") <= 64 and len(head) < 7000 for head in heads)
    assert set(routes(heads)) == {"values"}


def test_gets_with_a_token_function_share_nothing(serve: Serve) -> None:
    url, heads = serve(lambda _: response("v"))

    async def get() -> None:
        async with margay.aio.connect(url=url, token=lambda: "t") as client:
            await asyncio.gather(*map(client.cache("c").get, "ab"))

    asyncio.run(get())
    assert routes(heads) == ["key", "key"]


def test_shared_get_ends_with_its_last_caller(serve: Serve) -> None:
    url, heads = serve(lambda _: "")  # it never responds

    async def get() -> None:
        async with margay.aio.connect(url=url, token="t", retry_for=3600) as client:
            first, last = (asyncio.create_task(client.cache("c").get(key)) for key in "ab")
            while not heads:  # noqa: ASYNC110 - a thread fills it
                await asyncio.sleep(0.01)
            tasks = asyncio.all_tasks() - {asyncio.current_task()}
            first.cancel()
            assert (await asyncio.wait(tasks, timeout=0.05))[0] == {first}
            last.cancel()
            assert not (await asyncio.wait(tasks, timeout=PATIENCE))[1]

    asyncio.run(get())
    assert routes(heads) == ["values"]
