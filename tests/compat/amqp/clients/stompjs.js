// Tests queues, topics, acknowledgements and replies with stompjs over WebSocket. The argument is HOST:PORT.
const assert = require("node:assert/strict");
const { randomUUID } = require("node:crypto");
const { EventEmitter, on } = require("node:events");
const { Client } = require("@stomp/stompjs");
globalThis.WebSocket = require("ws");

function connect(address) {
  return new Promise((resolve) => {
    const client = new Client({
      brokerURL: `ws://${address}/stomp`,
      reconnectDelay: 0,
      onConnect: () => resolve(client),
      onStompError: (frame) => assert.fail(frame.headers.message),
      onWebSocketError: (event) => assert.fail(event.message),
    });
    client.activate();
  });
}

function confirmed(client, action) {
  return new Promise((resolve) => {
    const receipt = randomUUID();
    client.watchForReceipt(receipt, resolve);
    action({ receipt });
  });
}

async function subscribe(client, destination, ack = "auto") {
  const events = new EventEmitter();
  const messages = on(events, "message");
  await confirmed(client, (headers) => client.subscribe(destination, (got) => events.emit("message", got), { ...headers, ack }));
  return async () => (await messages.next()).value[0];
}

async function main(address) {
  process.exitCode = 1; // Node also ends when a lost connection leaves a promise pending.
  const [queue, replies, topic] = ["queue", "queue", "topic"].map((kind) => `/${kind}/stompjs-${randomUUID()}`);
  const [client, worker] = [await connect(address), await connect(address)];
  const subscribers = [await subscribe(client, topic), await subscribe(worker, topic)];
  const binaryBody = Uint8Array.from({ length: 20_000 }, (_, index) => index);
  client.publish({ destination: topic, binaryBody });
  for (const next of subscribers) assert.deepEqual((await next()).binaryBody, binaryBody);

  const [nextJob, nextReply] = [await subscribe(worker, queue, "client-individual"), await subscribe(client, replies)];
  client.publish({ destination: queue, body: "é", headers: { "reply-to": replies } });
  const request = await nextJob();
  worker.publish({ destination: request.headers["reply-to"], body: `re ${request.body}` });
  assert.equal((await nextReply()).body, "re é");
  await confirmed(worker, request.ack);

  client.publish({ destination: queue, body: "unfinished" });
  await nextJob();
  await worker.deactivate();
  const nextLeft = await subscribe(client, queue);
  assert.equal((await nextLeft()).body, "unfinished");
  await client.deactivate();
  process.exit(0);
}

main(process.argv[2]);
