// Runs MQTT.js in Chromium over WebSocket, and then finds its messages and its session in the console.
const { execFileSync } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const http = require('node:http');
const { assert, broker, walk } = require('./walk');

const { NODE_PATH, SCRATCH, TIDEMARK } = process.env;

async function dashboard(browser, origin) {
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  await page.goto(origin);
  await page.addScriptTag({ path: `${NODE_PATH}/mqtt/dist/mqtt.min.js` });
  return page;
}

// This function runs in the browser.
async function roundTrips([url, protocolVersion]) {
  const options = {
    protocolVersion,
    reconnectPeriod: 0,
    clientId: 'wall',
    clean: false,
    properties: { sessionExpiryInterval: 600 },
  };
  const client = await window.mqtt.connectAsync(url, options, false).catch(() => null);
  if (!client) return 'refused';
  await client.subscribeAsync('plant/#', { qos: 2 });
  const sizes = [];
  for (const [qos, size] of [
    [0, 1],
    [1, 300_000],
    [2, 200],
  ]) {
    const arrived = new Promise((resolve) => client.once('message', (_, payload) => resolve(payload.length)));
    await client.publishAsync('plant/7/camera', '\0'.repeat(size), { qos });
    sizes.push(await arrived);
  }
  await client.publishAsync('home/<b>hall</b>', '<i>on</i>', { qos: 1, retain: true });
  await client.endAsync();
  return sizes.join();
}

walk(async (visit) => {
  const pages = http.createServer((_, response) => response.end('<!doctype html>'));
  await once(pages.listen(0, '127.0.0.1'), 'listening');
  const [near, foreign] = ['127.0.0.1', 'localhost'].map((host) => `http://${host}:${pages.address().port}`);
  execFileSync(TIDEMARK, ['cert', 'init', `${SCRATCH}/ws`, '--node', '127.0.0.1'], { stdio: 'ignore' });
  const [pem, file] = [`${SCRATCH}/ws/127.0.0.1/server.pem`, `${SCRATCH}/mosquitto.conf`];
  fs.writeFileSync(
    file,
    `allow_anonymous true\nlistener 0 127.0.0.1\nprotocol websockets\ncertfile ${pem}\nkeyfile ${pem}\n`,
  );
  const own = await broker('tidemark.mqtt.listeners=127.0.0.1:0', `tidemark.http.allowed.origins=${foreign}`);
  const secure = await broker(`tidemark.mqtt.mosquitto.config=${file}`);
  const { page, see, row, follow, press, fill, inspect } = await visit(own);
  await follow('MQTT');
  await see('No message matches.');
  for (const [url, allowed, refused] of [
    [`ws://${own.mqtt}/mqtt`, foreign, near],
    [`wss://${secure.mqtt}`, near, foreign],
  ]) {
    for (const [origin, expected] of [
      [allowed, '1,300000,200'],
      [refused, 'refused'],
    ]) {
      const wall = await dashboard(page.context().browser(), origin);
      for (const version of [4, 5])
        assert.equal(await wall.evaluate(roundTrips, [url, version]), expected, `${origin} to ${url}`);
      await wall.close();
    }
  }

  own.cli('produce mqtt -k :', 'plant/7/temp:20\nplant/7/temp:21.5\nplant/8/temp:19\n');
  await row('temp 21.5');
  await row('camera 200 B of binary data');
  await row('b> <i>on</i> retained');
  await inspect('mqtt-tree');
  await press('plant/7');
  assert.equal(await page.getByText('21.5').count(), 0);
  await fill('Filter', 'plant/#/x');
  await press('Show');
  await see('misplaced wildcard');
  await fill('Filter', '+/8/#');
  await press('Show');
  await row('plant 1 topic');
  await follow('Clients');
  await row(/wall .*offline .* plant\/# 3/);
  await inspect('mqtt-clients');
  assert.throws(() => own.cli(`mqtt bridge add loop ${own.mqtt} --both #`));
  await follow('Bridges');
  await row(/loop disconnected .* this very broker/);
  await inspect('mqtt-bridges');
  const without = await visit(await broker());
  await without.follow('MQTT');
  await without.see('No broker has a port for MQTT.');
});
