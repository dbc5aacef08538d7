# SPDX-License-Identifier: Apache-2.0
import asyncio
from datetime import datetime, timedelta, timezone
from itertools import islice

import pytest
from conftest import Connect
from harness import Proxy, Server, eventually

import margay
from margay import MargayError


def texts(records: margay.Subscription[margay.Record], count: int) -> str:
    return "".join(record.text for record in islice(records, count))


def test_feeds_and_writes_resume_after_a_crash(connect: Connect, server: Server, name: str) -> None:
    client = connect()
    stream, cache = client.stream(name), client.cache(name + "c")
    stream.create(shards=1)
    cache.create(shards=1)
    cache.put("a/1", "old")
    with stream.subscribe() as live, stream.subscribe("d") as durable, cache.watch("a/") as changes:
        assert [c.kind for c in islice(changes, 3)] == ["reset", "put", "snapshot_complete"]
        stream.publish("a")
        assert texts(live, 1) == texts(durable, 1) == "a"
        server.kill()
        server.start()
        stream.publish_batch(["b", "c"])
        cache.put("b/1", "other")
        cache.put("a/2", "new")
        cache.delete("a/1")
        assert texts(live, 2) == texts(durable, 2) == "bc"
        got = [(c.kind, c.key, c.text) for c in islice(changes, 2)]
        assert got == [("put", "a/2", "new"), ("deleted", "a/1", "")]
    cache.put("a/3", "later")
    with cache.watch("a/", start=changes.position) as resumed:
        assert next(resumed).key == "a/3"


def test_durable_name_skips_nothing(connect: Connect, name: str) -> None:
    stream = connect().stream(name)
    stream.create(shards=1)
    stream.publish("a")
    with stream.subscribe("d") as records:
        start = records.position
        stream.publish("b")
        assert texts(records, 1) == "a"
        records.commit()
    with pytest.raises(MargayError, match="cursor-delete"), stream.subscribe("d", start=start):
        pass
    future = (datetime.now(timezone.utc) + timedelta(hours=1)).isoformat()
    with pytest.raises(MargayError, match="future"), stream.subscribe("new", start=future):
        pass


def test_future_start_outlasts_a_reconnect(connect: Connect, server: Server, name: str) -> None:
    stream = connect().stream(name)
    stream.create(shards=1)
    start = datetime.now(timezone.utc) + timedelta(seconds=1.5)
    with stream.subscribe(start=start.isoformat()) as records:
        server.kill()
        server.start()
        stream.publish("early")  # on a slow machine it is not early, and may be delivered
        eventually(lambda: datetime.now(timezone.utc) > start + timedelta(seconds=0.6))
        stream.publish("late")
        assert next(records).append_time >= start


def test_durable_commits_only_processed_records(connect: Connect, proxy: Proxy, name: str) -> None:
    stream = connect(url=proxy.url).stream(name)
    stream.create(shards=1)
    stream.publish_batch(list("abcdef"))
    with stream.subscribe("d", start="earliest") as records:
        assert texts(records, 3) == "abc"
    assert list(records) == []
    with stream.subscribe("d", start="earliest") as records:
        assert texts(records, 2) == "cd"  # the reader had not asked for the record after c
        proxy.lose = [b"/commit"]
        proxy.disconnect()
        records.commit()
        assert not proxy.lose
    with stream.subscribe("d") as records:
        assert texts(records, 1) == "e"


def test_records_removed_during_a_disconnection_are_reported(
    connect: Connect, server: Server, proxy: Proxy, name: str
) -> None:
    stream = connect().stream(name)
    stream.create(shards=1)
    remote = connect(url=proxy.url).stream(name)
    with remote.subscribe() as live, remote.subscribe("d") as durable:
        proxy.disconnect()
        stream.publish_batch(list("abc"))
        server.run("trim", name, "--before", "2", "--yes")
        with pytest.raises(MargayError, match="cursor-skip-lost"):
            next(durable)
        with pytest.raises(MargayError, match="out_of_range"):
            next(live)
    for durable_name, start in (("d", None), (None, "0")):
        with stream.subscribe(durable_name, start=start, skip_lost=True) as skipping:
            record = next(skipping)
            assert (record.text, record.gap) == ("c", range(2))


def test_subscriptions_read_added_shards(connect: Connect, server: Server, name: str) -> None:
    stream = connect().stream(name)
    stream.create(shards=1)
    with stream.subscribe() as live, stream.subscribe("d") as durable:
        start = live.position
        server.run("stream", "update", name, "--shards", "3", "--move-keys")
        stream.publish_batch(margay.NewRecord("v", str(key)) for key in range(30))
        assert start
        with stream.subscribe(start=start) as resumed:
            for records in live, durable, resumed:
                assert len({record.key for record in islice(records, 30)}) == 30
        durable.commit()


def test_second_reader_takes_the_name(connect: Connect, name: str) -> None:
    stream = connect().stream(name)
    stream.create(shards=1)
    stream.publish_batch(list("ab"))
    with stream.subscribe("d", start="earliest") as first:
        assert texts(first, 1) == "a"
        first.commit()
        with stream.subscribe("d") as second:
            with pytest.raises(MargayError, match="taken_over"):
                list(first)
            assert texts(second, 1) == "b"


def test_lasting_error_ends_a_feed(connect: Connect, server: Server, name: str) -> None:
    cache = connect().cache(name)
    with pytest.raises(MargayError, match="not_found"):
        next(cache.watch())
    cache.create()
    with cache.watch(snapshot=False) as changes:
        server.run("cache", "delete", name, "--yes")
        with pytest.raises(MargayError, match=r"deleted|not_found"):
            next(changes)


def test_cancelled_iteration_continues_and_commits(server: Server, name: str) -> None:
    async def main() -> None:
        async with margay.aio.connect(context=server.context) as client:
            stream = client.stream(name)
            await stream.create(shards=1)
            for texts in "ab", "cd":
                async with stream.subscribe("d") as records:
                    for text in texts:
                        await stream.publish(text)
                        assert (await anext(records)).text == text
                        with pytest.raises(asyncio.TimeoutError):
                            await asyncio.wait_for(anext(records), 0.05)

    asyncio.run(main())
