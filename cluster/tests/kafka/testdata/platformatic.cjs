// Runs @platformatic/kafka for TestOtherClients, which describes the environment and the output.
// This client tells topics apart by their ids, so its members read a second topic too.
const assert = require("node:assert/strict");
const fs = require("node:fs");
const { Admin, Consumer, Producer, stringDeserializers, stringSerializers } = require("@platformatic/kafka");

const { KAFKA_BROKERS, KAFKA_TOPIC: topic, KAFKA_CA, KAFKA_KEY, NODE_PATH } = process.env;
const second = topic + "-second";
const codecs = ["none", "gzip", "snappy", "lz4", "zstd"];
const options = {
  clientId: "test",
  bootstrapBrokers: KAFKA_BROKERS.split(","),
  ...(KAFKA_KEY && {
    tls: { ca: fs.readFileSync(KAFKA_CA) },
    sasl: { mechanism: "PLAIN", username: "default/default", password: KAFKA_KEY },
  }),
};

async function produce() {
  const producer = new Producer({ ...options, serializers: stringSerializers, idempotent: true });
  for (const codec of codecs) {
    console.log("codec:" + codec);
    const messages = Array.from({ length: 30 }, (_, i) => ({ topic, key: `${codec}-${i}`, value: `${codec}-${i}${".".repeat(200)}` }));
    await producer.send({ compression: codec, messages });
  }
  await producer.send({ messages: [{ topic: second, key: "k", value: "second" }] });
  if (!KAFKA_KEY) await producer.send({ autocreateTopics: true, messages: [{ topic: topic + "-new", value: "x" }] });
  await producer.close();
}

// consume prints and commits some records of the topic. It reads the second topic without a commit.
async function consume(left) {
  const consumer = new Consumer({ ...options, groupId: topic, deserializers: stringDeserializers, maxWaitTime: 200 });
  const stream = await consumer.consume({ topics: [topic, second], mode: "committed", fallbackMode: "earliest", autocommit: false });
  let hasSecond = false;
  for await (const message of stream) {
    if (message.topic === second) {
      assert.equal(message.value, "second");
      hasSecond = true;
    } else if (left > 0) {
      console.log(`${message.key}=${message.value}`);
      await message.commit();
      left--;
    }
    if (left === 0 && hasSecond) break;
  }
  await consumer.close(true);
}

async function main() {
  console.log("version:" + require(NODE_PATH + "/@platformatic/kafka/package.json").version);
  const admin = new Admin(options);
  await admin.createTopics({ topics: [second], partitions: 1, replicas: 1 });
  await admin.close();
  await produce();
  const records = 30 * (codecs.length + 1);
  await consume(records / 2);
  await consume(records / 2);
}

main().catch((e) => {
  console.error(require("node:util").inspect(e, { depth: 8 })); // its causes are nested
  process.exit(1);
});
