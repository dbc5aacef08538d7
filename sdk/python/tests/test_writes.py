# SPDX-License-Identifier: Apache-2.0
import json
import socket
from collections.abc import Callable
from datetime import timedelta
from itertools import islice
from typing import Any

import httpx
import pytest
from conftest import Connect
from harness import Proxy, Server

import margay
from margay import MargayError, NewRecord

# Bytes and texts that URLs, JSON, UTF-8 or line splitting might change.
AWKWARD = [bytes(range(256)), b"..", b"a//b/../c", b" +%2F&=#?,\r\n\n"]
AWKWARD += [text.encode() for text in ("größe/日本語/🐈", "\ufeffa\x85b\u2028c")]


def test_records_keep_their_bytes(connect: Connect, name: str) -> None:
    stream = connect().stream(name)
    stream.create(shards=1, dedup_window=timedelta(minutes=5))
    for offset, data in enumerate(AWKWARD):
        assert stream.publish(data, key=data, headers={"größe": data}).offset == offset
    stream.publish_batch(NewRecord(data, data, {"größe": data}) for data in AWKWARD)
    stream.publish_batch([])
    stream.publish_batch(["", b"\xff" * 300_000])
    with stream.subscribe(start="earliest") as records:
        got = [(r.key_bytes, r.value, r.headers) for r in islice(records, 2 * len(AWKWARD))]
        assert got == [(data, data, {"größe": data}) for data in AWKWARD] * 2
        empty, large = islice(records, 2)
    assert (empty.key, empty.text, empty.tombstone, empty.gap) == ("", "", False, None)
    assert large.value == b"\xff" * 300_000
    assert large.append_time >= empty.append_time


def test_keys_keep_their_bytes(connect: Connect, name: str) -> None:
    cache = connect().cache(name)
    cache.create()
    for data in AWKWARD:
        version = cache.put(data, data)
        entry = cache.get(data)
        assert entry
        assert (entry.key_bytes, entry.value, entry.version) == (data, data, version)
    assert [(e.key_bytes, e.value) for e in cache.list()] == [(d, d) for d in sorted(AWKWARD)]
    assert [e.text for e in cache.list("größe/")] == ["größe/日本語/🐈"]
    for entry in cache.list():
        cache.delete(entry.key)  # as text, even if it is not UTF-8
    assert list(cache.list()) == []


def test_cache_operations(connect: Connect, name: str) -> None:
    client = connect()
    cache = client.cache(name)
    with pytest.raises(MargayError, match="not_found"):
        cache.get("k")  # a missing cache is not a missing key
    cache.create()
    assert cache.get("k") is None
    version = cache.compare_and_set("k", "first", version=0, ttl=3600)
    assert version
    assert cache.compare_and_set("k", "other", version=0) is None
    assert cache.compare_and_set("k", "other", version=version + 7) is None
    assert not cache.delete("k", version=version + 7)
    entry = client.cache(f"default/default/{name}").get("k")
    assert entry
    assert (entry.text, entry.expires is not None) == ("first", True)
    with pytest.raises(MargayError) as raised:
        cache.increment("k")
    assert (raised.value.code, raised.value.may_have_happened) == ("not_a_number", False)
    assert cache.delete("k", version=version)
    assert [cache.increment("k"), cache.increment("k", 2**62)] == [1, 2**62 + 1]
    client.stream(name).publish_batch(NewRecord("v", f"many/{i:04}") for i in range(1100))
    assert [e.key for e in cache.list("many/")] == [f"many/{i:04}" for i in range(1100)]


def test_records_follow_the_rules_of_a_cache(connect: Connect, name: str) -> None:
    client = connect()
    cache, stream = client.cache(name), client.stream(name)
    cache.create(ttl=3600)
    stream.publish("v", key="default")
    stream.publish("v", key="lone", ttl="none", idempotency_key="1")
    stream.publish_batch([NewRecord("v", key="line", ttl="none")])
    entries = [cache.get(key) for key in ("default", "lone", "line")]
    assert [entry and entry.expires is not None for entry in entries] == [True, False, False]
    with pytest.raises(MargayError, match="key is empty or missing"):
        stream.publish("v")


def test_initial_ttl_applies_only_to_a_new_key(connect: Connect, name: str) -> None:
    cache = connect().cache(name)
    cache.create()
    assert cache.increment("n", initial_ttl=3600) == 1
    first = cache.get("n")
    assert cache.increment("n", initial_ttl=7200) == 2
    second = cache.get("n")
    assert first
    assert second
    assert first.expires is not None
    assert second.expires == first.expires


def test_lost_responses_store_nothing_twice(connect: Connect, proxy: Proxy, name: str) -> None:
    client = connect(url=proxy.url)
    stream, cache = client.stream(name), client.cache(name + "c")
    stream.create(shards=1)
    cache.create()
    proxy.lose = [b"/records"] * 2
    assert stream.publish("a").duplicate
    proxy.lose = [b"/records"]
    stream.publish_batch(["b", "c"])
    assert stream.publish("d").offset == 3
    proxy.lose = [b"/increment", b"PUT /", b"DELETE /"]
    assert cache.increment("n", 5) == 5
    version = cache.compare_and_set("k", "v", version=0)
    assert version
    assert cache.delete("k", version=version)
    assert not proxy.lose
    assert [e.text for e in cache.list()] == ["5"]


def test_hanging_response_is_retried(connect: Connect, proxy: Proxy, name: str) -> None:
    connect().cache(name).create()
    proxy.lose, proxy.hang = [b"/increment"], True
    assert connect(url=proxy.url, timeout=1).cache(name).increment("n") == 1
    assert not proxy.lose


def test_error_says_that_a_write_may_have_happened(
    connect: Connect, proxy: Proxy, name: str
) -> None:
    cache = connect().cache(name)
    cache.create()
    proxy.lose = [b"/increment"] * 2
    with pytest.raises(MargayError) as raised:
        connect(url=proxy.url, retry_for=0).cache(name).increment("n")
    assert (raised.value.code, raised.value.may_have_happened) == ("outcome_unknown", True)
    assert cache.increment("n", idempotency_key=raised.value.idempotency_key) == 1
    with pytest.raises(MargayError, match="may have happened"):
        connect(url=proxy.url, deduplicate=False).cache(name).increment("n")
    assert cache.increment("n", 0) == 2


def test_later_refusal_does_not_hide_the_doubt(
    connect: Connect, server: Server, proxy: Proxy, name: str
) -> None:
    connect().cache(name).create()
    tokens = [server.run("token", "--output", "raw")]
    proxy.lose = [b"PUT /"]
    client = connect(url=proxy.url, token=lambda: tokens.pop() if tokens else "revoked")
    with pytest.raises(MargayError) as raised:
        client.cache(name).put("k", "v")
    assert (raised.value.code, raised.value.may_have_happened) == ("unauthenticated", True)


def test_wrong_address_fails_at_once_or_yields_to_the_next(
    connect: Connect, server: Server, name: str
) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{unused.getsockname()[1]}"
        queue = connect(url=url, retry_for=3600).queue(name)
        for operation in lambda: queue.push("job"), queue.worker("g", print).run:
            with pytest.raises(MargayError) as raised:
                operation()
            assert (raised.value.code, raised.value.may_have_happened) == ("unavailable", False)
        connect(url=f"{url},{server.url}").queue(name).create()


def test_bad_arguments_are_refused(connect: Connect, name: str) -> None:
    client = connect()
    stream = client.stream(name)
    with pytest.raises(TypeError, match="str or bytes"):
        stream.publish({1, 2})  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="list of records"):
        stream.publish_batch("abc")
    with pytest.raises(ValueError, match="duration"):
        stream.publish("v", delay=-1)
    with pytest.raises(ValueError, match="idempotency key"):
        stream.publish("v", idempotency_key="größe")
    with pytest.raises(ValueError, match="not a name"):
        client.stream("..")


def test_unknown_argument_names_the_right_one(connect: Connect, name: str) -> None:
    client: Any = connect()
    queue, cache = client.queue(name), client.cache(name)
    mistakes: list[tuple[Callable[[], object], str]] = [
        (lambda: queue.push("v", delay_ms=1), "use 'delay', in seconds"),
        (lambda: queue.push("v", jobId="a"), "use 'idempotency_key'"),
        (lambda: cache.put("k", "v", ex=1), "use 'ttl'"),
        (lambda: cache.watch(prefx="a"), "use 'prefix'"),
        (lambda: queue.worker("g", print, threads=2), "one of .*concurrency"),
        (lambda: queue.create(shard=2), "use 'shards'"),
        (lambda: queue.create_group("g", maxAttempts=3), "use 'max_attempts'"),
        (lambda: queue.create_group("g", ack_wait=[1]), "ack_wait: want seconds"),
        (lambda: connect(api_key="k"), "use 'token'"),
    ]
    for mistake, hint in mistakes:
        with pytest.raises(TypeError, match=hint):
            mistake()


def test_settings(connect: Connect, server: Server, name: str) -> None:
    queue = connect().queue(name)
    queue.create(max_age=timedelta(days=1))
    queue.create_group("g", max_attempts=3, backoff=0.2, ack_wait=90)
    queue.create_group("g", max_attempts=3, backoff=["200ms"], ack_wait="1m30s")  # the same
    settings = json.loads(server.run("group", "info", name, "g", "--output", "json"))["settings"]
    assert (settings["max_attempts"], settings["backoff"]) == (3, ["200ms"])
    with pytest.raises(MargayError, match="max_attempts"):
        queue.create_group("other", max_attempts=-1)
    with pytest.raises(MargayError, match="colour"):
        queue.create_group("other", colour="red")  # type: ignore[call-arg]


def test_every_setting_is_typed(server: Server) -> None:
    schemas = httpx.get(server.url + "/openapi.json").json()["components"]["schemas"]
    assert {"name", *margay.LogSettings.__annotations__} == set(schemas["LogSpec"]["properties"])
    assert set(margay.GroupSettings.__annotations__) == set(schemas["GroupSettings"]["properties"])


def test_largest_key_and_header(connect: Connect, name: str) -> None:
    stream = connect().stream(name)
    stream.create(shards=1)
    key, header = "é" * 2048, "é" * 8000
    stream.publish("v", key=key, headers={"h": header}, shard_key=key)
    with stream.subscribe(start="earliest") as records:
        assert next(records).headers == {"h": header.encode()}
    for size in 9000, 90_000:
        with pytest.raises(MargayError) as raised:
            stream.publish("v", headers={"h": "é" * size})
        assert (raised.value.code, raised.value.may_have_happened) == ("too_large", False)
