// Runs kafkajs for TestKafkajsCommitsWhileTheOnlyReplicaIsDown. KAFKA_TOPIC is also the transactional id.
// Each line of input is "commit", or a value to send. The script repeats the line once that has succeeded.
const readline = require("node:readline");
const { Partitioners } = require("kafkajs");
const kafka = require("./kafkajs.cjs");

const topic = process.env.KAFKA_TOPIC;

async function main() {
  const producer = kafka.producer({
    transactionalId: topic,
    idempotent: true,
    maxInFlightRequests: 1,
    createPartitioner: Partitioners.DefaultPartitioner,
  });
  await producer.connect();
  let transaction;
  for await (const line of readline.createInterface({ input: process.stdin })) {
    if (!transaction?.isActive()) transaction = await producer.transaction();
    await (line === "commit" ? transaction.commit() : transaction.send({ topic, messages: [{ value: line }] }));
    console.log(line);
  }
  await producer.disconnect();
}

main().catch((e) => {
  console.error(e);
  process.exit(1);
});
