"""Runs librdkafka for TestClientsTransformExactlyOnce. The type loop describes the environment and the output."""

import itertools
import os
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer

BROKERS, TOPIC = os.environ["KAFKA_BROKERS"], os.environ["KAFKA_TOPIC"]


def report(*words):
    print(*words, flush=True)


def retrying(call, *args):
    """Repeats a call while librdkafka marks its error as retriable."""
    while True:
        try:
            return call(*args)
        except KafkaException as e:
            if not e.args[0].retriable():
                raise
            report("error", e)


def rewind():
    for partition in consumer.committed(consumer.assignment()):
        if partition.offset < 0:
            partition.offset = OFFSET_BEGINNING
        consumer.seek(partition)


def transact(messages, outcome):
    began = time.monotonic()
    producer.begin_transaction()
    for m in messages:
        producer.produce(TOPIC + "-out", m.value() + b":" + outcome.encode(), partition=m.partition())
    positions = consumer.position(consumer.assignment())
    retrying(producer.send_offsets_to_transaction, positions, consumer.consumer_group_metadata())
    if outcome == "commit":
        retrying(producer.commit_transaction)
    else:
        producer.flush()  # or the abort would discard the records before a broker has them
        retrying(producer.abort_transaction)
    report(outcome, len(messages), int((time.monotonic() - began) * 1e6))


common = {"bootstrap.servers": BROKERS, "error_cb": lambda e: report("error", e)}
producer = Producer(common | {"transactional.id": TOPIC})
retrying(producer.init_transactions)
consumer = Consumer(
    common
    | {"group.id": TOPIC, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    | {"session.timeout.ms": 6000, "heartbeat.interval.ms": 1000, "fetch.wait.max.ms": 100}
)
consumer.subscribe([TOPIC])

outcomes = itertools.cycle(["commit", "commit", "abort"])
while True:
    messages = []
    for m in consumer.consume(5, 0.1):
        if m.error():
            report("error", m.error())
        else:
            messages.append(m)
    if not messages:
        continue
    outcome = next(outcomes)
    try:
        transact(messages, outcome)
    except KafkaException as e:
        if not e.args[0].txn_requires_abort():
            raise
        report("error", e)
        retrying(producer.abort_transaction)
        outcome = "abort"
    if outcome == "abort":
        rewind()
