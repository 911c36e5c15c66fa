// Runs the cases that `run` describes with kafkajs.
const assert = require("node:assert");
const fs = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { Kafka, logLevel } = require("kafkajs");

const read = (path) => fs.readFileSync(path, "utf8");

function loginSettings(login) {
  const [ca, keystore] = [read("certs/ca.pem"), read("certs/alice/client.pem")];
  if (login === "CERTIFICATE") return { ssl: { ca, key: keystore, cert: keystore } };
  const credentials = login === "OAUTHBEARER"
    ? { oauthBearerProvider: async () => ({ value: read("token") }) }
    : { username: "alice", password: read("password") };
  // By default kafkajs logs in again 10 s before a session ends, which here would be before every request.
  return { ssl: { ca }, sasl: { mechanism: login.toLowerCase(), ...credentials }, reauthenticationThreshold: 2000 };
}

async function run(login, address, topic, rounds) {
  const kafka = new Kafka({ brokers: [address], connectionTimeout: 10000, logLevel: logLevel.NOTHING, ...loginSettings(login) });
  const plain = kafka.producer({ idempotent: true });
  const transactional = kafka.producer({ transactionalId: topic, maxInFlightRequests: 1, idempotent: true });
  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 500 });
  const values = [];
  for (const client of [plain, transactional, consumer]) await client.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => values.push(`${message.value}`) });
  for (let round = 1; round <= Number(rounds); round++) {
    await plain.send({ topic, messages: [{ value: `plain ${round}` }] });
    for (const outcome of ["aborted", "committed"]) {
      const transaction = await transactional.transaction();
      await transaction.send({ topic, messages: [{ value: `${outcome} ${round}` }] });
      await (outcome === "aborted" ? transaction.abort() : transaction.commit());
    }
    while (values.length < 2) await sleep(20);
    assert.deepStrictEqual(values.splice(0), [`plain ${round}`, `committed ${round}`]);
    await sleep(1000);
  }
  for (const client of [plain, transactional, consumer]) await client.disconnect();
}

const cases = read("cases").trim().split("\n").map((line) => run(...line.split(" ")).catch((error) => {
  console.error(error, line);
  process.exit(1);
}));
Promise.all(cases).then(() => process.exit(0));
