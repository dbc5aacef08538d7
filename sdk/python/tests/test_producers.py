# SPDX-License-Identifier: Apache-2.0
"""How writes are protected against repeats, and how they share requests."""

import asyncio
import os
from concurrent.futures import ThreadPoolExecutor
from itertools import islice

import pytest
from conftest import Connect
from harness import Proxy, Server

import margay
from margay import MargayError, NewRecord


def stored(stream: margay.Stream) -> list[str]:
    """Returns the values of a stream with one shard."""
    end = stream.publish("end").offset
    with stream.subscribe(start="earliest") as records:
        return [record.text for record in islice(records, end)]


def test_bulk_load_blocks_nobody(server: Server, name: str) -> None:
    with margay.connect(context=server.context, retry_for=10) as client:
        queue = client.queue(name)
        queue.create(shards=1)
        for _ in range(101):
            queue.push_batch(["job"] * 1000)
    with margay.connect(context=server.context, retry_for=10) as other:
        assert other.queue(name).push("job", idempotency_key="mine").offset == 101_000


def test_only_chosen_keys_fill_the_dedup_table(connect: Connect, name: str) -> None:
    cache = connect(retry_for=3600).cache(name)
    cache.create(shards=1, dedup_window="30m", max_dedup_ids=1)
    cache.put("k", "v", idempotency_key="a")
    with pytest.raises(MargayError, match=r"too_many.*max_dedup_ids"):
        cache.put("k", "v", idempotency_key="b")
    cache.put("k", "1")
    assert cache.increment("k") == 2
    assert cache.delete("k")


def test_concurrent_publishes_survive_lost_responses(
    connect: Connect, proxy: Proxy, name: str
) -> None:
    stream = connect(url=proxy.url).stream(name)
    stream.create(shards=1)
    proxy.lose = [b"/records"] * 5
    values = [str(n) for n in range(300)]
    with ThreadPoolExecutor(32) as threads:
        acks = list(threads.map(stream.publish, values))
    records = stored(stream)
    assert (len(records), [records[ack.offset] for ack in acks]) == (300, values)


def test_bad_record_fails_alone_in_a_shared_request(
    server: Server, proxy: Proxy, name: str
) -> None:
    async def publish() -> list[margay.Ack | BaseException]:
        async with margay.aio.connect(context=server.context, url=proxy.url) as client:
            stream = client.stream(name)
            await stream.create(shards=1)
            calls = [stream.publish(str(p), priority=p) for p in (1, 99, 2)]
            await stream.publish("first")
            proxy.lose = [b"sequence=2,3,4"]
            return await asyncio.gather(*calls, return_exceptions=True)

    first, bad, last = asyncio.run(publish())
    assert (first, last, proxy.lose) == (margay.Ack(0, 1, True), margay.Ack(0, 2, True), [])
    assert isinstance(bad, MargayError)
    assert bad.code == "bad_request"


def test_error_key_repeats_a_publish_after_shards_were_added(
    connect: Connect, server: Server, proxy: Proxy, name: str
) -> None:
    stream = connect().stream(name)
    stream.create(shards=1)
    hasty = connect(url=proxy.url, retry_for=0).stream(name)
    batch = [NewRecord("v", f"k{n}") for n in range(20)]
    proxy.lose = [b"/records"] * 2
    with pytest.raises(MargayError) as one:
        hasty.publish("v", key="k")
    with pytest.raises(MargayError) as many:
        hasty.publish_batch(batch)
    server.run("stream", "update", name, "--shards", "4", "--move-keys")
    stream.publish_batch(batch, idempotency_key=many.value.idempotency_key)
    ack = stream.publish("v", key="k", idempotency_key=one.value.idempotency_key)
    assert ack == margay.Ack(0, 0, True)
    acks = [stream.publish("v", key=record.key) for record in batch]
    assert {ack.shard: ack.offset for ack in reversed(acks)} == {0: 21, 1: 0, 2: 0, 3: 0}


def test_chosen_key_outlasts_added_shards(connect: Connect, server: Server, name: str) -> None:
    stream = connect().stream(name)
    stream.create(shards=1, dedup_window="1h")
    for n in range(20):
        stream.publish("v", idempotency_key=f"id{n}")
    server.run("stream", "update", name, "--shards", "4", "--move-keys")
    acks = [stream.publish("v", idempotency_key=f"id{n}") for n in range(20)]
    assert acks == [margay.Ack(0, n, True) for n in range(20)]


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_forked_children_number_their_own_writes(server: Server, name: str) -> None:
    with margay.connect(context=server.context) as client:
        stream = client.stream(name)
        stream.create(shards=1)
        stream.publish("parent")
        for child in "ab":
            if (pid := os.fork()) == 0:
                try:
                    stream.publish(child)
                finally:
                    os._exit(0)
            os.waitpid(pid, 0)
        assert stored(stream) == ["parent", "a", "b"]
