# SPDX-License-Identifier: Apache-2.0
from conftest import Connect
from harness import eventually
from test_worker import create, running

from margay import Message, Retry

DELIVERY = {"id": "0/7", "shard": 0, "offset": 7, "attempt": 1, "value": "job"}


def test_dedup_id_is_the_gateways() -> None:
    assert Message({**DELIVERY, "dedup_id": "q1.0.7.g2.t3"}).dedup_id == "q1.0.7.g2.t3"


def test_result_of_a_redelivery_is_stored_once(connect: Connect, name: str) -> None:
    client = connect()
    queue, results = create(client, name), client.stream(name + "-results")
    results.create(shards=1)
    queue.push("job")
    offsets: list[int] = []

    def handle(message: Message) -> None:
        offsets.append(results.publish("result", idempotency_key=message.dedup_id).offset)
        if message.attempt == 1:
            raise Retry(0.001)

    with running(queue.worker("g", handle)):
        eventually(lambda: len(offsets) == 2)
    assert offsets == [0, 0]
