// Runs kafkajs's admin client for TestAdminClientOfKafkajs. A wrong result ends it with an error.
const assert = require("node:assert/strict");
const { AclOperationTypes, AclPermissionTypes, AclResourceTypes, ResourcePatternTypes } = require("kafkajs");
const { AssignerProtocol, ConfigResourceTypes, Partitioners } = require("kafkajs");
const kafka = require("./kafkajs.cjs");

const topic = process.env.KAFKA_TOPIC;
const groupId = topic;
const admin = kafka.admin();
const resource = { type: ConfigResourceTypes.TOPIC, name: topic };
const day = 24 * 3600 * 1000;
const firstTime = Date.UTC(2020, 0, 1);

const entries = (configs) => Object.entries(configs).map(([name, value]) => ({ name, value }));
const byPartition = (list, field) => list.toSorted((a, b) => a.partition - b.partition).map((p) => Number(p[field]));

// eventually repeats a check, because brokers learn of a change one after another.
async function eventually(check) {
  for (const deadline = Date.now() + 30_000; ; await new Promise((resolve) => setTimeout(resolve, 50))) {
    try {
      return await check();
    } catch (e) {
      if (Date.now() > deadline) throw e;
    }
  }
}

const expectConfigs = (want) =>
  eventually(async () => {
    const { resources } = await admin.describeConfigs({ resources: [{ ...resource, configNames: Object.keys(want) }] });
    assert.deepEqual(Object.fromEntries(resources[0].configEntries.map((e) => [e.configName, e.configValue])), want);
  });

async function expectCommits(want) {
  const [{ partitions }] = await admin.fetchOffsets({ groupId, topics: [topic] });
  assert.deepEqual(byPartition(partitions, "offset"), want);
}

async function create() {
  const topics = [{ topic, numPartitions: 2, configEntries: entries({ "retention.ms": String(day) }) }];
  assert.equal(await admin.createTopics({ topics }), true);
  assert.equal(await admin.createTopics({ topics }), false);
  await eventually(async () => assert.ok((await admin.listTopics()).includes(topic)));
  assert.equal((await admin.fetchTopicMetadata({ topics: [topic] })).topics[0].partitions.length, 2);
  const { brokers, controller } = await admin.describeCluster();
  assert.ok(brokers.some((b) => b.nodeId === controller));
}

async function configure() {
  const alter = (configs, validateOnly) => admin.alterConfigs({ validateOnly, resources: [{ ...resource, configEntries: entries(configs) }] });
  await expectConfigs({ "cleanup.policy": "delete", "retention.ms": String(day) });
  await alter({ "retention.ms": String(2 * day), "retention.bytes": "4294967296" });
  await alter({ "retention.ms": String(3 * day) }, true);
  await assert.rejects(alter({ "retention.mss": "1" }), { type: "INVALID_CONFIG" });
  await expectConfigs({ "retention.ms": String(2 * day), "retention.bytes": "4294967296" });
  await alter({ "retention.ms": String(4 * day) }); // the configs that it leaves out get their defaults
  await expectConfigs({ "retention.ms": String(4 * day), "retention.bytes": "-1" });
}

async function listOffsets() {
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  const messages = Array.from({ length: 10 }, (_, i) => ({ partition: i % 2, value: String(i), timestamp: String(firstTime + i * day) }));
  await producer.send({ topic, messages });
  await producer.disconnect();
  assert.deepEqual(byPartition(await admin.fetchTopicOffsets(topic), "high"), [5, 5]);
  assert.deepEqual(byPartition(await admin.fetchTopicOffsetsByTimestamp(topic, firstTime + 5 * day), "offset"), [3, 2]);
}

async function describeGroup() {
  const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 200 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async () => {} });
  await eventually(() => expectCommits([5, 5]));
  assert.ok((await admin.listGroups()).groups.some((g) => g.groupId === groupId && g.protocolType === "consumer"));
  const [group] = (await admin.describeGroups([groupId])).groups;
  assert.deepEqual([group.state, group.members.length], ["Stable", 1]);
  assert.deepEqual(AssignerProtocol.MemberAssignment.decode(group.members[0].memberAssignment).assignment[topic].toSorted(), [0, 1]);
  await assert.rejects(admin.deleteGroups([groupId]), (e) => e.groups[0].error.type === "NON_EMPTY_GROUP");
  await consumer.disconnect();
}

async function resetOffsets() {
  await admin.setOffsets({ groupId, topic, partitions: [{ partition: 0, offset: "1" }, { partition: 1, offset: "4" }] });
  await expectCommits([1, 4]);
  await admin.resetOffsets({ groupId, topic, earliest: true });
  await admin.fetchOffsets({ groupId, topics: [topic], resolveOffsets: true });
  await expectCommits([0, 0]);
}

async function describeACLs() {
  const all = {
    resourceType: AclResourceTypes.ANY,
    resourcePatternType: ResourcePatternTypes.ANY,
    operation: AclOperationTypes.ANY,
    permissionType: AclPermissionTypes.ANY,
  };
  if (!process.env.KAFKA_KEY) return assert.rejects(admin.describeAcls(all), { type: "SECURITY_DISABLED" });
  const { resources } = await admin.describeAcls(all);
  assert.ok(resources.some((r) => r.resourceType === AclResourceTypes.TOPIC && r.resourceName === "*"));
}

async function remove() {
  await admin.deleteTopicRecords({ topic, partitions: [{ partition: 0, offset: "2" }] });
  assert.deepEqual(byPartition(await admin.fetchTopicOffsets(topic), "low"), [2, 0]);
  await admin.deleteGroups([groupId]);
  await expectCommits([-1, -1]);
  await admin.deleteTopics({ topics: [topic] });
  await eventually(async () => assert.ok(!(await admin.listTopics()).includes(topic)));
}

async function main() {
  await admin.connect();
  for (const step of [create, configure, listOffsets, describeGroup, resetOffsets, describeACLs, remove]) {
    try {
      await step();
      console.log(step.name);
    } catch (e) {
      console.error(step.name, e);
      process.exitCode = 1;
    }
  }
  process.exit(); // a failed step may have left a client connected
}

main();
