// Runs kafkajs for TestClientsTransformExactlyOnce. The type loop describes the environment and the output.
const { Partitioners } = require("kafkajs");
const kafka = require("./kafkajs.cjs");

const topic = process.env.KAFKA_TOPIC;
const producer = kafka.producer({
  transactionalId: topic,
  idempotent: true,
  maxInFlightRequests: 1,
  createPartitioner: Partitioners.DefaultPartitioner,
});
const consumer = kafka.consumer({ groupId: topic, sessionTimeout: 6000, heartbeatInterval: 1000, maxWaitTimeInMs: 100 });

// After a failed commit or abort, a kafkajs producer can begin no further transaction.
function fail(e) {
  console.error(e);
  process.exit(1);
}

async function transact(partition, inputs, outcome) {
  const began = performance.now();
  const transaction = await producer.transaction();
  await transaction.send({ topic: topic + "-out", messages: inputs.map((m) => ({ partition, value: `${m.value}:${outcome}` })) });
  const offset = String(Number(inputs.at(-1).offset) + 1);
  await transaction.sendOffsets({ consumerGroupId: topic, topics: [{ topic, partitions: [{ partition, offset }] }] });
  await transaction[outcome]();
  console.log(outcome, inputs.length, Math.round((performance.now() - began) * 1000));
}

let transactions = 0;

async function eachBatch({ batch: { partition, messages }, resolveOffset, heartbeat, isRunning, isStale }) {
  for (let i = 0; i < messages.length && isRunning() && !isStale(); i += 5) {
    const inputs = messages.slice(i, i + 5);
    const outcome = ++transactions % 3 === 0 ? "abort" : "commit";
    await transact(partition, inputs, outcome).catch(fail);
    if (outcome === "abort") {
      consumer.seek({ topic, partition, offset: inputs[0].offset });
      return;
    }
    resolveOffset(inputs.at(-1).offset);
    await heartbeat();
  }
}

async function main() {
  await producer.connect();
  // kafkajs does not ask for stable offsets, so the predecessor's transaction must end before the consumer
  // starts. The first transaction initializes the id, which waits for that.
  await (await producer.transaction()).abort();
  consumer.on(consumer.events.CRASH, (e) => fail(e.payload.error));
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ autoCommit: false, eachBatchAutoResolve: false, eachBatch });
}

main().catch(fail);
