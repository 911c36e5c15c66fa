// Uses the bridge's page as a person would: posts a record, watches new ones arrive, and goes back in time.
const assert = require('node:assert/strict');
const { chromium } = require('playwright-core');

const [bridge, screenshot] = process.argv.slice(2);

async function post(topic, body, timestamp) {
  const headers = { 'Record-Timestamp': String(timestamp), 'Record-Key': `sensor-${timestamp % 7}` };
  const response = await fetch(`${bridge}/v1/streams/${topic}/records`, { method: 'POST', headers, body });
  assert.equal(response.status, 201);
}

async function story(page) {
  const problems = [];
  page.on('pageerror', (error) => problems.push(error.message));
  page.on('request', (request) => request.url().startsWith(bridge) || problems.push(request.url()));
  const firstRowHas = (text) => page.locator('#records tr:first-child').getByText(text, { exact: true }).waitFor();

  assert.equal((await (await fetch(bridge)).json()).name, 'tidemark');
  await page.goto(bridge);
  await page.getByText('There are no topics yet').waitFor();

  const value = '{"price":21.50,"note":"<img src=x>"}';
  await page.getByLabel('Topic', { exact: true }).fill('notes');
  await page.getByLabel('Key').fill('Küche 100%');
  await page.getByLabel('Value').fill(value);
  await page.getByRole('button', { name: 'Post' }).click();
  await firstRowHas(value);
  await firstRowHas('Küche 100%');
  assert.equal(await page.locator('img').count(), 0);

  const start = Date.now() - 250_000;
  for (let second = 0; second < 250; second++) await post('sensors', `reading ${second}`, start + second * 1000);
  await page.getByRole('link', { name: 'sensors' }).click();
  await firstRowHas('reading 249');
  await post('sensors', 'reading 250', start + 250_000);
  await firstRowHas('reading 250');
  if (screenshot) await page.screenshot({ path: screenshot });

  await page.getByRole('slider').fill('100');
  await firstRowHas('reading 25');
  await page.getByRole('button', { name: 'Later records' }).click();
  await firstRowHas('reading 225');
  await page.getByRole('button', { name: 'Live' }).click();
  await firstRowHas('reading 250');

  await page.getByRole('slider').fill('100');
  await firstRowHas('reading 25');
  const cluster = (await (await fetch(`${bridge}/v3/clusters`)).json()).data[0].metadata.self;
  assert.equal((await fetch(`${cluster}/topics/sensors`, { method: 'DELETE' })).status, 204);
  await post('sensors', 'another topic', start);
  await page.getByRole('button', { name: 'Later records' }).click();
  await page.getByText('topic sensors was deleted and created again').waitFor();
  await page.getByText('another topic').waitFor();

  await page.goto(`${bridge}/#missing`);
  await page.getByText('status 404').waitFor();
  assert.deepEqual(problems, []);
}

(async () => {
  const args = ['--disable-gpu', '--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync'];
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
  try {
    await story(await browser.newPage());
    console.log('console: 1 passed, 0 failed');
  } finally {
    await browser.close();
  }
})();
