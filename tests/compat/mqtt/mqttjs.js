// mqtt.js ignores Receive Maximum and assigns topic aliases by itself. The argument is the broker's URL.
const assert = require("node:assert/strict");
const mqtt = require("mqtt");

function collect(client, count) {
  const messages = [];
  return new Promise((resolve) => {
    client.on("message", (topic, payload) => {
      if (messages.push(`${topic} ${payload}`) === count) resolve(messages);
    });
  });
}

async function main(url) {
  for (const protocolVersion of [3, 4, 5]) {
    for (const [qos, count] of [[1, 3000], [2, 300]]) {
      const common = { protocolVersion, protocolId: protocolVersion === 3 ? "MQIsdp" : "MQTT", reconnectPeriod: 0 };
      const clientId = `v${protocolVersion}q${qos}`;
      const session = { ...common, clientId, clean: false, properties: { sessionExpiryInterval: 600, topicAliasMaximum: 2 } };
      const first = await mqtt.connectAsync(url, session);
      await first.subscribeAsync(`${clientId}/+`, { qos });
      await first.endAsync();

      const publisher = await mqtt.connectAsync(url, { ...common, autoAssignTopicAlias: protocolVersion === 5 });
      const sent = Array.from({ length: count }, (_, number) => `${clientId}/${number % 20} ${number}`);
      await Promise.all(sent.map((line) => publisher.publishAsync(...line.split(" "), { qos })));
      const second = mqtt.connect(url, session);
      assert.deepEqual(await collect(second, count), sent);
      await Promise.all([publisher.endAsync(), second.endAsync()]);
    }
  }
  console.log("mqtt.js: ok");
  process.exitCode = 0;
}

// Node also exits when the broker has closed all connections.
process.exitCode = 1;
main(process.argv[2]);
