// Tests queues, topics, outcomes and replies with rhea, over TCP and WebSocket. The argument is HOST:PORT.
const assert = require("node:assert/strict");
const { randomUUID } = require("node:crypto");
const { on, once } = require("node:events");
const rhea = require("rhea");
const WebSocket = require("ws");

const node = (kind) => ({ address: `rhea-${randomUUID()}`, capabilities: [kind] });

async function sender(connection, target) {
  const link = connection.open_sender({ target });
  await once(link, "sendable");
  return (message) => {
    link.send(message);
    return once(link, "accepted");
  };
}

async function receiver(connection, source) {
  const link = connection.open_receiver({ source, autoaccept: false });
  const messages = on(link, "message");
  await once(link, "receiver_open");
  async function expect(body, settle = (delivery) => delivery.accept()) {
    const [{ message, delivery }] = (await messages.next()).value;
    assert.deepEqual(message.body, body);
    settle(delivery);
    return message;
  }
  return { address: link.source.address, expect };
}

async function test(options) {
  const connection = rhea.create_container().connect({ ...options, reconnect: false });
  const [queue, topic] = [node("queue"), node("topic")];
  const send = await sender(connection, queue);
  const worker = await receiver(connection, queue);
  for (const body of ["text", { nested: { list: [1, "a", null] } }, Buffer.alloc(200_000, 255)]) {
    await send({ body });
    await worker.expect(body);
  }

  await send({ body: "a" });
  await worker.expect("a", (delivery) => delivery.release());
  await worker.expect("a", (delivery) => delivery.modified({ delivery_failed: true }));
  assert.equal((await worker.expect("a", (delivery) => delivery.reject())).delivery_count, 1);

  const replies = await receiver(connection, { dynamic: true });
  await send({ body: "request", reply_to: replies.address });
  const reply = await sender(connection, { address: (await worker.expect("request")).reply_to });
  await reply({ body: "reply" });
  await replies.expect("reply");

  const subscribers = [await receiver(connection, topic), await receiver(connection, topic)];
  const publish = await sender(connection, topic);
  await publish({ body: "news" });
  for (const subscriber of subscribers) await subscriber.expect("news");
  connection.close();
  await once(connection, "connection_close");
}

async function main(address) {
  process.exitCode = 1; // Node also ends when a lost connection leaves a promise pending.
  const [host, port] = address.split(":");
  await test({ host, port });
  await test({ connection_details: rhea.websocket_connect(WebSocket)(`ws://${address}`, ["binary", "AMQPWSB10", "amqp"]) });
  process.exit(0);
}

main(process.argv[2]);
