// Sends one message for each kind of login over TLS. The working directory has the folder of `tidemark cert init`.
const assert = require('node:assert/strict');
const { once } = require('node:events');
const { readFileSync } = require('node:fs');
const rhea = require('rhea');
const WebSocket = require('ws');

const [amqp, stomp] = process.argv.slice(2);
const ca = readFileSync('certs/ca.pem');

function send(body, login) {
  const [host, port] = amqp.split(':');
  const connection = rhea.create_container().connect({ host, port, transport: 'tls', servername: '', ca, reconnect: false, ...login });
  connection.open_sender('t').once('sendable', ({ sender }) => sender.send({ body }));
  return new Promise((resolve) => {
    for (const event of ['accepted', 'sender_error', 'connection_error', 'disconnected']) connection.on(event, () => resolve(event));
  });
}

async function main() {
  const key = readFileSync('certs/admin/client.pem');
  assert.equal(await send('certificate', { key, cert: key, enable_sasl_external: true }), 'accepted');
  assert.equal(await send('password', { username: 'ann', password: 'a-long-password' }), 'accepted');
  assert.equal(await send('wrong', { username: 'ann', password: 'wrong' }), 'connection_error');
  assert.equal(await send('without SASL', {}), 'connection_error');

  const socket = new WebSocket(`wss://${stomp}`, 'v12.stomp', { ca });
  await once(socket, 'open');
  socket.send('CONNECT\nlogin:ann\npasscode:a-long-password\n\n\0SEND\ndestination:t\n\nstomp\0DISCONNECT\n\n\0');
  await once(socket, 'close');
  process.exit(0);
}

main();
