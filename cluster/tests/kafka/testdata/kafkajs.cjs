// Exports a kafkajs client for the environment that TestOtherClients describes.
const fs = require("node:fs");
const { Kafka, logLevel } = require("kafkajs");

const { KAFKA_BROKERS, KAFKA_CA, KAFKA_KEY, KAFKA_CERT, KAFKA_PROVIDER } = process.env;
const { KAFKA_MECHANISM = "PLAIN", KAFKA_USER = "default/default" } = process.env;

function login() {
  const ca = fs.readFileSync(KAFKA_CA);
  if (KAFKA_CERT) return { ssl: { ca, cert: fs.readFileSync(KAFKA_CERT), key: fs.readFileSync(KAFKA_CERT) } };
  const extensions = KAFKA_PROVIDER ? { provider: KAFKA_PROVIDER } : {};
  const oauthBearerProvider = async () => ({ value: KAFKA_KEY, extensions });
  const mechanism = KAFKA_MECHANISM.toLowerCase();
  return { ssl: { ca }, sasl: { mechanism, username: KAFKA_USER, password: KAFKA_KEY, oauthBearerProvider } };
}

module.exports = new Kafka({ brokers: KAFKA_BROKERS.split(","), logLevel: logLevel.NOTHING, ...(KAFKA_KEY && login()) });
