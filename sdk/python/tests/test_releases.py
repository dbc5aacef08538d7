# SPDX-License-Identifier: Apache-2.0
"""The client against stand-ins that respond as released servers do."""

import json
import re
from collections.abc import Callable
from dataclasses import replace
from datetime import datetime, timezone

import pytest
from conftest import Connect
from stand_ins import Serve, problem, response

from margay import Ack, Client, MargayError, NewRecord
from margay._config import resolve

LOST = response("bad gateway", 502)


def echo(head: str) -> str:
    """Returns the header by which release 0.9 differs from 0.8."""
    return "".join(re.findall(r"Margay-Echo: .*\n", head))


def test_first_push_falls_back_after_a_lost_response(connect: Connect, serve: Serve) -> None:
    def respond(head: str) -> str:
        if len(heads) == 1:
            return LOST
        if "sequence=" in head:
            errors = [{"path": "query.sequence", "message": "unknown query parameter"}]
            return problem(422, "bad_request", "fatal", "validation failed", errors=errors)
        return response('{"shard":0,"offset":7,"duplicate":false}')

    url, heads = serve(respond)
    assert connect(url=url).queue("q").push("job") == Ack(0, 7, False)

    # Another gateway may have stored it, and then it must not be sent without its sequence.
    other, _ = serve(lambda _: LOST)
    with pytest.raises(MargayError, match="may have happened"):
        connect(url=f"{other},{url}").queue("q").push("job")


def test_missing_features_are_unsupported(connect: Connect, serve: Serve) -> None:
    client = connect(url=serve(lambda _: problem(404, "not_found", "fatal", "any text"))[0])
    queue, now = client.queue("q"), datetime.now(timezone.utc)
    calls: list[Callable[[], object]] = [
        lambda: queue.state("g", "0/1"),
        lambda: queue.depth("g"),
        lambda: queue.cancel("0/1"),
        lambda: queue.run_schedule("s"),
        lambda: queue.purge(),
        lambda: queue.call("job", timeout=None),
        lambda: queue.reply("0/1@any", timeout=None),
        lambda: queue.push("job", at=now),
        lambda: queue.push_batch([NewRecord("job", at=now)]),
        lambda: list(queue.schedules()),
        lambda: list(client.schedules()),
    ]
    for call in calls:
        with pytest.raises(MargayError, match=r"^unsupported") as raised:
            call()
        assert repr(raised.value).startswith("MargayError('unsupported'")
    url, _ = serve(lambda head: problem(404, "not_found", "fatal", "any text", echo(head)))
    with pytest.raises(MargayError, match=r"^not_found"):
        connect(url=url).queue("q").cancel("0/1")


def test_filter_is_unsupported(connect: Connect, serve: Serve) -> None:
    errors = [{"path": "settings.filter", "message": "unexpected property"}]
    url, _ = serve(lambda _: problem(422, "bad_request", "fatal", "invalid", errors=errors))
    for update in False, True:
        with pytest.raises(MargayError, match=r"^unsupported"):
            connect(url=url).queue("q").create_group("g", filter={"keys": ["a"]}, update=update)


def test_deadline_falls_back_to_a_ttl(connect: Connect, serve: Serve) -> None:
    features = "Margay-Features: sequences,calls\r\n"
    ticket = "0/7@1-00000000"

    def respond(head: str) -> str:
        if "each=true" in head:
            return response('{"results":[{"error":{"class":"fatal"}}]}', 207, features)
        if "reply_within=" in head:
            errors = [{"path": "query.reply_within", "message": "unknown query parameter"}]
            return problem(422, "bad_request", "fatal", "", features, errors=errors)
        outcome = {"id": "0/7", "ticket": ticket, "state": "acked"}
        body = {"shard": 0, "offset": 7, "duplicate": False, "ticket": ticket, "items": [outcome]}
        return response(json.dumps(body), headers=features)

    url, heads = serve(respond)
    queue = connect(url=url).queue("q")
    assert [queue.call("job", timeout=100).state for _ in range(2)] == ["acked", "acked"]
    assert [sum(name in head for head in heads) for name in ("reply_within=", "ttl=100")] == [1, 2]


def test_batch_is_stored_without_ids(connect: Connect, serve: Serve) -> None:
    batch = connect(url=serve(lambda _: response("{}"))[0]).queue("q").push_batch(["job"])
    with pytest.raises(MargayError, match="unsupported: the batch is stored"):
        print(batch.ids)


def test_unfenced_refusal_leaves_the_doubt(connect: Connect, serve: Serve) -> None:
    responses = [problem(412, "conflict", "fatal", "another version")] * 2 + [LOST]
    cache = connect(url=serve(lambda _: responses.pop())[0]).cache("c")
    with pytest.raises(MargayError, match="may have happened") as raised:
        cache.compare_and_set("lock", "mine", version=0)
    key = raised.value.idempotency_key
    with pytest.raises(MargayError, match="may have happened"):
        cache.compare_and_set("lock", "mine", version=0, idempotency_key=key)


@pytest.mark.parametrize("first", ["jobs", "jobs,commands"])
def test_discard_is_not_repeated_without_command_ids(
    connect: Connect, serve: Serve, first: str
) -> None:
    def gateway(features: str) -> tuple[str, list[str]]:
        listing = response("{}", headers=f"Margay-Features: {features}\r\n")
        return serve(lambda head: listing if head.startswith("GET /v1/features") else LOST)

    (a, at_a), (b, at_b) = gateway(first), gateway("jobs")
    with pytest.raises(MargayError, match="may have happened"):
        connect(url=f"{a},{b}").queue("q").discard("g", all=True)
    assert sum("/discard" in head for head in at_a + at_b) == 1


def test_redrive_is_not_repeated_at_an_old_control_plane(connect: Connect, serve: Serve) -> None:
    def respond(head: str) -> str:
        if head.startswith("GET /v1/features"):
            return response("{}", headers="Margay-Features: jobs\r\n")
        return response("bad gateway", 502, headers="Margay-Features: jobs,commands\r\n")

    url, heads = serve(respond)
    queue = connect(url=url, retry_for=2).queue("q")
    for calls in (1, 2):
        with pytest.raises(MargayError, match="may have happened"):
            queue.redrive("g", all=True)
        assert sum("/redrive" in head for head in heads) == calls


def test_initial_ttl_is_unsupported_by_an_old_gateway(connect: Connect, serve: Serve) -> None:
    features = "Margay-Features: sequences,calls\r\n"
    url, _ = serve(lambda _: problem(422, "bad_request", "fatal", "unknown parameter", features))
    cache = connect(url=url).cache("c")
    with pytest.raises(MargayError, match=r"^unsupported"):
        cache.increment("n", initial_ttl=60)
    with pytest.raises(MargayError, match=r"^bad_request"):
        cache.increment("n")


def test_missing_feature_sends_no_key_to_the_spare_port(serve: Serve) -> None:
    url, _ = serve(lambda head: problem(404, "not_found", "fatal", "any text", echo(head)))
    other, seen = serve(lambda _: response("wrong"))
    spare = resolve({"url": other, "token": "t"}).addresses
    config = replace(resolve({"url": url, "token": "t"}), spare=spare)
    with Client(config) as client, pytest.raises(MargayError, match=r"^unsupported"):
        client.queue("q").purge()
    assert seen == []


@pytest.mark.parametrize("route", [response("", 204), problem(405, "unsupported", "fatal", ""), ""])
def test_missing_log_at_an_old_gateway_is_not_blamed_on_it(
    connect: Connect, serve: Serve, route: str
) -> None:
    missing = problem(404, "not_found", "fatal", "no such path is the name of this log")
    url, heads = serve(lambda head: (route or "broken\r\n\r\n") if "OPTIONS" in head else missing)
    other, seen = serve(lambda _: response("wrong"))
    client = connect(url=f"{url},{other}")
    with pytest.raises(MargayError, match=r"this log$"):
        client.cache("c").get("k")
    with pytest.raises(MargayError, match=r"this log$"):
        next(client.stream("s").subscribe())
    assert ([head.split()[0] for head in heads], seen) == (["GET", "OPTIONS"] * 2, [])


def test_own_key_falls_back_and_keeps_its_doubt(connect: Connect, serve: Serve) -> None:
    def respond(head: str) -> str:
        if len(heads) == 1:
            return LOST
        if "dedup_key=" in head:
            errors = [{"path": "query.dedup_key", "message": "unknown query parameter"}]
            return problem(422, "bad_request", "fatal", "", echo(head), errors=errors)
        assert "Idempotency-Key: job" in head
        return problem(412, "conflict", "fatal", "another version", echo(head))

    url, heads = serve(respond)
    locks = connect(url=url).cache("c")
    with pytest.raises(MargayError, match=r"^conflict.*may have happened") as raised:
        locks.compare_and_set("lock", "", version=0, idempotency_key="job")
    assert raised.value.idempotency_key == "job"
    assert locks.compare_and_set("lock", "", version=0, idempotency_key="job") is None
    assert len(heads) == 4
