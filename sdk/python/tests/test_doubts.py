# SPDX-License-Identifier: Apache-2.0
"""Which refusals end a doubt, and which blame a server. The servers are stand-ins."""

import re

import pytest
from conftest import Connect
from stand_ins import Serve, problem, response

from margay import MargayError

LOST = response("bad gateway", 502)


def test_unfenced_refusal_leaves_the_doubt(connect: Connect, serve: Serve) -> None:
    responses = [problem(412, "conflict", "fatal", "another version")] * 2 + [LOST]
    cache = connect(url=serve(lambda _: responses.pop())[0]).cache("c")
    with pytest.raises(MargayError, match="may have happened") as raised:
        cache.compare_and_set("lock", "mine", version=0)
    key = raised.value.idempotency_key
    with pytest.raises(MargayError, match="may have happened"):
        cache.compare_and_set("lock", "mine", version=0, idempotency_key=key)


@pytest.mark.parametrize(("headers", "in_doubt"), [("Margay-Time: 1\r\n", False), ("", True)])
def test_only_a_gateway_remembers_a_commands_refusal(
    connect: Connect, serve: Serve, headers: str, in_doubt: bool
) -> None:
    missing = problem(404, "not_found", "fatal", "any text", headers)
    url, heads = serve(lambda _: LOST if len(heads) == 1 else missing)
    with pytest.raises(MargayError, match=r"^not_found") as raised:
        connect(url=url).queue("q").redrive("g", all=True)
    assert raised.value.may_have_happened == in_doubt
    first, second = (re.findall(r"Idempotency-Key: \w+", head) for head in heads[:2])
    assert first
    assert first == second


@pytest.mark.parametrize("route", [response("", 204), problem(405, "unsupported", "fatal", ""), ""])
def test_missing_log_at_a_control_plane_is_not_blamed_on_it(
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
            return problem(409, "out_of_order", "fatal", "")
        assert "Idempotency-Key: job" in head
        return problem(412, "conflict", "fatal", "another version")

    url, heads = serve(respond)
    locks = connect(url=url).cache("c")
    with pytest.raises(MargayError, match=r"^conflict.*may have happened") as raised:
        locks.compare_and_set("lock", "", version=0, idempotency_key="job")
    assert raised.value.idempotency_key == "job"
    assert len(heads) == 3
