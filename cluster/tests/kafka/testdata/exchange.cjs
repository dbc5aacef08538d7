// Runs kafkajs for TestOtherClients, which describes the environment and the output.
const { CompressionTypes, Partitioners } = require("kafkajs");
const kafka = require("./kafkajs.cjs");

const { KAFKA_TOPIC: topic, KAFKA_KEY } = process.env;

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

  let read = 0;
  for (const until of [45, 90]) {
    if (read >= until) continue;
    const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 200 });
    await consumer.connect();
    await consumer.subscribe({ topic, fromBeginning: true });
    await new Promise((resolve, reject) => {
      const eachMessage = async ({ partition, message }) => {
        console.log(`${message.key}=${message.value}`);
        await consumer.commitOffsets([{ topic, partition, offset: String(Number(message.offset) + 1) }]);
        if (++read === until) {
          consumer.pause([{ topic }]);
          resolve();
        }
      };
      consumer.run({ autoCommit: false, eachMessage }).catch(reject);
    });
    await consumer.disconnect();
  }
}

main().catch((e) => {
  console.error(e);
  process.exit(1);
});
