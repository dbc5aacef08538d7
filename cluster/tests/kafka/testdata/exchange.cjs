// Runs kafkajs for TestOtherClients, which describes the environment and the output.
const fs = require("node:fs");
const { Kafka, CompressionTypes, Partitioners, logLevel } = require("kafkajs");

const { KAFKA_BROKERS, KAFKA_TOPIC: topic, KAFKA_CA, KAFKA_KEY } = process.env;
const kafka = new Kafka({
  brokers: KAFKA_BROKERS.split(","),
  logLevel: logLevel.NOTHING,
  ...(KAFKA_KEY && {
    ssl: { ca: fs.readFileSync(KAFKA_CA) },
    sasl: { mechanism: "plain", username: "default/default", password: KAFKA_KEY },
  }),
});

async function main() {
  console.log("version:" + require("kafkajs/package.json").version);
  const producer = kafka.producer({ idempotent: true, createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  for (const [codec, compression] of [["none", CompressionTypes.None], ["gzip", CompressionTypes.GZIP]]) {
    console.log("codec:" + codec);
    const messages = Array.from({ length: 30 }, (_, i) => ({ key: `${codec}-${i}`, value: `${codec}-${i}${".".repeat(200)}` }));
    await producer.send({ topic, compression, messages });
  }
  if (!KAFKA_KEY) await producer.send({ topic: topic + "-new", messages: [{ value: "x" }] });
  await producer.disconnect();

  // kafkajs consumes only in a group, which the listener refuses.
  const consumer = kafka.consumer({ groupId: "g", retry: { retries: 1, restartOnFailure: async () => false } });
  await consumer.connect();
  await consumer.subscribe({ topic });
  const crashed = new Promise((resolve) => consumer.on(consumer.events.CRASH, (e) => resolve(e.payload.error)));
  await consumer.run({ eachMessage: async () => {} });
  console.log("group:" + (await crashed).name);
  await consumer.disconnect();
}

main().catch((e) => {
  console.error(e);
  process.exit(1);
});
