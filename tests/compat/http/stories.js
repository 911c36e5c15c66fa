// Uses the bridge with Node's fetch and EventSource, and with kcat on the other side.
//
// Usage: node --experimental-eventsource stories.js HTTP KAFKA
const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const { on, once } = require('node:events');
const { createServer } = require('node:http');

const [http, kafka] = process.argv.slice(2);
const streams = `http://${http}/v1/streams`;
const kcat = (args, input) => execFileSync('kcat', ['-b', kafka, ...args], { input, encoding: 'utf8' });

// Each line is sent only after the result of the previous one has arrived.
async function uploadWhileReading() {
  let upload;
  const body = new ReadableStream({ start: (controller) => { upload = controller; } });
  upload.enqueue(Buffer.from('0\n'));
  const headers = { 'Content-Type': 'application/x-ndjson', 'Idempotency-Key': 'live' };
  const response = await fetch(`${streams}/live/records:bulk`, { method: 'POST', headers, body, duplex: 'half' });
  for await (const text of response.body.pipeThrough(new TextDecoderStream())) {
    const { line, status } = JSON.parse(text);
    assert.equal(status, 201);
    if (line < 3) upload.enqueue(Buffer.from(`${line}\n`));
    else upload.close();
  }
  assert.equal(kcat(['-C', '-t', 'live', '-eq']), '0\n1\n2\n');
}

// `limit` ends each response after two events, so EventSource has to reconnect with Last-Event-ID.
async function followOneKey() {
  const post = { method: 'POST', headers: { 'Record-Key': 'roof' }, body: '1' };
  assert.equal((await fetch(`${streams}/follow/records`, post)).status, 201);
  const source = new EventSource(`${streams}/follow/records?offset=earliest&key=roof&limit=2`);
  const messages = on(source, 'message');
  await once(source, 'open');
  kcat(['-P', '-t', 'follow', '-K:', '-X', 'partitioner=murmur2'], 'cellar:x\nroof:2\nroof:3\nhall:x\nroof:4\nroof:5\n');
  const values = [];
  for await (const [event] of messages) {
    if (values.push(JSON.parse(event.data).value) === 5) break;
  }
  source.close();
  assert.deepEqual(values, ['1', '2', '3', '4', '5']);
}

// A proxy ends the first connection before its first event, and a record is written before the second one.
async function reconnectBeforeTheFirstEvent() {
  const url = `${streams}/early/records`;
  const post = async (body) => assert.equal((await fetch(url, { method: 'POST', body })).status, 201);
  await post('old');
  const proxy = createServer(async (request, response) => {
    const { accept, 'last-event-id': id } = request.headers;
    const upstream = await fetch(`${url}?offset=latest`, { headers: { accept, ...(id && { 'last-event-id': id }) } });
    response.writeHead(200, { 'Content-Type': accept });
    for await (const piece of upstream.body) {
      response.write(piece);
      if (!id) break;
    }
    await post('between');
    response.end();
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  const source = new EventSource(`http://127.0.0.1:${proxy.address().port}/`);
  const event = await new Promise((resolve) => { source.onmessage = resolve; });
  source.close();
  assert.equal(JSON.parse(event.data).value, 'between');
}

// The timer also keeps Node running while EventSource waits to reconnect.
setTimeout(() => assert.fail('timed out'), 60_000);
uploadWhileReading().then(followOneKey).then(reconnectBeforeTheFirstEvent).then(() => process.exit(0));
