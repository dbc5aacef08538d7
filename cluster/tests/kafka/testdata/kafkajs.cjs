// Exports a kafkajs client for the environment that TestOtherClients describes.
const fs = require("node:fs");
const { Kafka, logLevel } = require("kafkajs");

const { KAFKA_BROKERS, KAFKA_CA, KAFKA_KEY } = process.env;
module.exports = new Kafka({
  brokers: KAFKA_BROKERS.split(","),
  logLevel: logLevel.NOTHING,
  ...(KAFKA_KEY && {
    ssl: { ca: fs.readFileSync(KAFKA_CA) },
    sasl: { mechanism: "plain", username: "default/default", password: KAFKA_KEY },
  }),
});
