# SPDX-License-Identifier: Apache-2.0
"""Error replies, deadlines, unmatched messages and temporary groups."""

import json
import pickle
import time

import pytest
from conftest import Connect
from harness import PATIENCE, Server, eventually
from stand_ins import response, serving
from test_calls import create, failure, working
from test_worker import running

from margay import ErrorReply, MargayError, Message, Retry, Unmatched


def test_error_reply(connect: Connect, name: str) -> None:
    def handle(message: Message) -> None:
        raise ErrorReply(*message.json())

    queue = create(connect(), name)
    with working(queue, handle):
        error = failure(lambda: queue.call(["not_found", "no größe"], timeout=PATIENCE))
        again = failure(lambda: queue.reply(error.ticket, timeout=0))
        long = failure(lambda: queue.call(["", "ö" * 3000], timeout=PATIENCE))
        assert queue.depth("g").dead == 0
        invalid = failure(lambda: queue.call(["a\nb", "text"], timeout=PATIENCE))
    for each in error, again, pickle.loads(pickle.dumps(error)):
        assert (each.state, each.error_type, each.reason) == ("error", "not_found", "no größe")
        assert str(each).endswith("failed: not_found: no größe")
        assert not each.may_have_happened
    assert (long.error_type, long.reason) == ("error", "ö" * 2048)
    assert (invalid.state, invalid.error_type) == ("rejected", "")
    assert invalid.reason.endswith("without control characters: text")


def test_timeout_has_the_last_error(connect: Connect, name: str) -> None:
    def handle(_: Message) -> None:
        raise Retry(3600, "no disk")

    queue = connect().queue(name)
    queue.create()
    queue.create_group("g")
    job = queue.push("v", keep_reply=60)
    with working(queue, handle):
        eventually(lambda: queue.state("g", job.id).attempts)
    # On a busy machine, the request for that error can take longer than the rest of the wait.
    eventually(lambda: failure(lambda: queue.reply(job.ticket, timeout=1)).reason)
    error = failure(lambda: queue.reply(job.ticket, timeout=0))
    assert str(error).endswith("its last attempt failed: no disk")


def test_deadline_binds_only_the_replying_group(connect: Connect, name: str) -> None:
    queue = create(connect(), name)
    queue.create_group("audit")
    ticket = failure(lambda: queue.call("v", timeout=2, reply_from="g")).ticket
    assert failure(lambda: queue.reply(ticket, timeout=PATIENCE)).state == "expired"
    assert queue.state("audit", ticket.partition("@")[0]).state == "ready"


def test_unmatched_messages(connect: Connect, name: str) -> None:
    queue = connect().queue(name)
    queue.create(shards=1)
    queue.create_group("g", filter={"prefixes": ["eu/"]})
    queue.push("kept", key="us/1")
    queue.create(unmatched="refuse", update=True)

    def refusal() -> MargayError | None:  # the setting takes a moment to reach the shard
        try:
            queue.push("v", key="us/2")
        except MargayError as error:
            return error
        return None

    eventually(refusal)
    assert (error := refusal())
    assert (error.code, error.may_have_happened) == ("not_found", False)
    assert error.details == {"group": "no group selects the message"}
    assert "us/2" in error.message
    queue.create(unmatched="drop", update=True)
    eventually(lambda: not refusal())
    eventually(lambda: (counts := queue.unmatched()) == Unmatched(counts.kept, 1, True))
    assert queue.unmatched().kept >= 1
    with pytest.raises(MargayError, match="not_found"):
        connect().queue("missing").unmatched()


def test_worker_keeps_a_temporary_group(connect: Connect, server: Server, name: str) -> None:
    queue = connect().queue(name)
    queue.create(shards=2)
    queue.create_group("g", delete_after=3)
    queue.push("job")
    with running(queue.worker("g", lambda _: None, rate=1 / 3600)):
        eventually(lambda: server.group(name)["acked"])
        time.sleep(7)  # it receives nothing meanwhile
        assert queue.depth("g").ready == 0
    eventually(lambda: server.run("group", "list", name, "--output", "raw") == "", every=0.5)


@pytest.mark.parametrize("estimate", [False, True])
def test_purge_warns_of_an_estimated_count(
    connect: Connect, estimate: bool, caplog: pytest.LogCaptureFixture
) -> None:
    plan = json.dumps({"count": 7, "count_is_estimate": estimate, "before": "0/9"})
    with serving() as serve:
        url, _ = serve(lambda _: response(plan))
        assert connect(url=url).queue("q").purge() == 7
    assert ("7, is an estimate" in caplog.text) == estimate


def test_worker_and_caller_use_added_shards(connect: Connect, server: Server, name: str) -> None:
    queue = create(connect(), name)
    with working(queue, lambda message: str(message.shard)):
        queue.call("before", timeout=PATIENCE)
        server.run("queue", "update", name, "--shards", "4", "--move-keys")
        shards = {queue.call("v", key=f"k{n}", timeout=PATIENCE).value for n in range(20)}
    assert shards == {b"0", b"1", b"2", b"3"}
