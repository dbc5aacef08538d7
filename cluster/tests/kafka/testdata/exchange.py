"""Runs one Python client for TestOtherClients, which describes the environment and the output."""

import asyncio
import os
import ssl
import sys
import time

BROKERS, TOPIC, CA, KEY = (os.environ.get("KAFKA_" + name) for name in ("BROKERS", "TOPIC", "CA", "KEY"))
USER = os.environ.get("KAFKA_USER", "default/default")
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
if sys.argv[2:] == ["bare"]:  # as if the optional packages were not installed
    CODECS = ["none", "gzip"]
    sys.modules.update(dict.fromkeys(["snappy", "lz4", "lz4f", "lz4framed", "zstandard", "cramjam"]))
TOTAL = 30 * (len(CODECS) + 1)
HALVES = [TOTAL // 2, TOTAL - TOTAL // 2]


def records(codec):
    print("codec:" + codec)
    return [(f"{codec}-{i}".encode(), f"{codec}-{i}{'.' * 200}".encode()) for i in range(30)]


def show(key, value):
    print(f"{key.decode()}={value.decode()}")


def confluent_login():
    if cert := os.environ.get("KAFKA_CERT"):
        return {"security.protocol": "SSL", "ssl.certificate.location": cert, "ssl.key.location": cert}
    sasl = {"security.protocol": "SASL_SSL", "sasl.mechanism": os.environ.get("KAFKA_MECHANISM", "PLAIN")}
    if sasl["sasl.mechanism"] != "OAUTHBEARER":
        return sasl | {"sasl.username": USER, "sasl.password": KEY}
    provider = os.environ["KAFKA_PROVIDER"]
    extensions = {"provider": provider} if provider else {"namespace": "default/default"}
    return sasl | {"oauth_cb": lambda _: (KEY, time.time() + 600, "", extensions)}


def confluent():
    import confluent_kafka as k
    from confluent_kafka.admin import AdminClient, NewTopic

    print("version:" + k.libversion()[0])
    common = {"bootstrap.servers": BROKERS}
    if KEY:
        common |= {"ssl.ca.location": CA} | confluent_login()
    admin = AdminClient(common)
    admin.poll(0)  # calls oauth_cb
    admin.create_topics([NewTopic(TOPIC + "-admin", 2, 1)])[TOPIC + "-admin"].result()

    def delivered(error, _):
        assert error is None, error

    for codec in CODECS:
        p = k.Producer(common | {"compression.type": codec, "enable.idempotence": True})
        for key, value in records(codec):
            p.produce(TOPIC, value, key, on_delivery=delivered)
        if not KEY and codec == "none":
            p.produce(TOPIC + "-new", b"x", on_delivery=delivered)
        assert p.flush(60) == 0
    admin.delete_topics([TOPIC + "-admin"])[TOPIC + "-admin"].result()
    for count in HALVES:
        c = k.Consumer(common | {"group.id": TOPIC, "auto.offset.reset": "earliest", "enable.auto.commit": False})
        c.subscribe([TOPIC])
        for _ in range(count):
            m = c.poll(60)
            assert not m.error(), m.error()
            show(m.key(), m.value())
        c.commit(asynchronous=False)
        c.close()


def python_settings():
    common = {"bootstrap_servers": BROKERS.split(",")}
    if KEY:
        common |= {"security_protocol": "SASL_SSL", "ssl_context": ssl.create_default_context(cafile=CA)}
        common |= {"sasl_mechanism": "PLAIN", "sasl_plain_username": USER, "sasl_plain_password": KEY}
    return common


def kafka_python():
    import kafka as k

    print("version:" + k.__version__)
    for codec in CODECS:
        p = k.KafkaProducer(**python_settings(), compression_type=None if codec == "none" else codec, linger_ms=10, retries=10)
        sent = [p.send(TOPIC, value, key) for key, value in records(codec)]
        if not KEY and codec == "none":
            sent.append(p.send(TOPIC + "-new", b"x"))
        for future in sent:
            future.get(60)
        p.close()
    for count in HALVES:
        c = k.KafkaConsumer(TOPIC, **python_settings(), group_id=TOPIC, auto_offset_reset="earliest")
        for _ in range(count):
            m = next(c)
            show(m.key, m.value)
        c.commit()
        c.close()


async def aio():
    import aiokafka as k

    print("version:" + k.__version__)
    for codec in CODECS:
        compression = None if codec == "none" else codec
        async with k.AIOKafkaProducer(**python_settings(), compression_type=compression, enable_idempotence=True) as p:
            await asyncio.gather(*[await p.send(TOPIC, value, key) for key, value in records(codec)])
            if not KEY and codec == "none":
                await p.send_and_wait(TOPIC + "-new", b"x")
    for count in HALVES:
        async with k.AIOKafkaConsumer(TOPIC, **python_settings(), group_id=TOPIC, auto_offset_reset="earliest") as c:
            for _ in range(count):
                m = await c.getone()
                show(m.key, m.value)
            await c.commit()


{"confluent-kafka": confluent, "kafka-python": kafka_python, "aiokafka": lambda: asyncio.run(aio())}[sys.argv[1]]()
