// Starts brokers and a browser. Every walk goes through a proxy with a path prefix, and may request nothing else.
const assert = require('node:assert/strict');
const { execFileSync, spawn } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const http = require('node:http');
const readline = require('node:readline');
const axe = require('axe-core');
const { chromium } = require('playwright-core');

const { CHROMIUM, SCRATCH, SCREENSHOTS, TIDEMARK } = process.env;
const PREFIX = '/tools/tidemark';
const DESKTOP = { width: 1280, height: 800 };
const LOOKS = [
  ['dark', 'dark', DESKTOP],
  ['phone', 'light', { width: 375, height: 740 }],
  ['light', 'light', DESKTOP],
];
const children = [];

function start(program, args) {
  const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const lines = readline.createInterface(child.stdout)[Symbol.asyncIterator]();
  children.push([child, once(child, 'exit')]);
  const expect = async (pattern) => {
    for (let line; !(line = await lines.next()).done;) if (pattern.test(line.value)) return line.value.match(pattern);
    throw new Error(`${program} has ended without ${pattern}`);
  };
  return { child, expect };
}

function site(address, kafka) {
  const cli = (line, input) =>
    execFileSync(TIDEMARK, [...line.split(' '), '--bootstrap', kafka], { input, encoding: 'utf8', stdio: 'pipe' });
  const post = async (path, body, headers) => {
    const response = await fetch(`http://${address}/${path}`, {
      method: 'POST',
      body: JSON.stringify(body),
      headers: { 'Content-Type': 'application/json', ...headers },
    });
    assert.ok(response.ok, await response.clone().text());
    return response;
  };
  return { address, kafka, cli, post };
}

async function broker(...settings) {
  const flags = ['listeners=PLAINTEXT://127.0.0.1:0', ...settings].flatMap((setting) => ['--set', setting]);
  const server = start(TIDEMARK, [
    'server',
    '--json',
    '--log',
    'error',
    '--http',
    '127.0.0.1:0',
    '--data',
    fs.mkdtempSync(`${SCRATCH}/`),
    ...flags,
  ]);
  const ready = JSON.parse((await server.expect(/^\{.*/))[0]);
  return { ...site(ready.http, ready.kafka), mqtt: ready.mqtt };
}

async function proxy(address) {
  const server = http.createServer((request, response) => {
    const options = { method: request.method, headers: request.headers };
    const onward = http.request(`http://${address}${request.url.slice(PREFIX.length)}`, options, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode, answer.headers)),
    );
    request.pipe(onward.on('error', () => response.destroy()));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return `http://127.0.0.1:${server.address().port}${PREFIX}/`;
}

// Checks what is shown in both themes and on a phone.
async function inspect(page, name) {
  await page.locator('.loading').first().waitFor({ state: 'detached' });
  if (!(await page.evaluate('Boolean(window.axe)'))) await page.evaluate(axe.source);
  for (const [look, theme, size] of LOOKS) {
    await page.setViewportSize(size);
    await page.evaluate(
      (wanted) => document.documentElement.dataset.theme === wanted || document.getElementById('theme').click(),
      theme,
    );
    if (SCREENSHOTS) await page.screenshot({ path: `${SCREENSHOTS}/${name}-${look}.png` });
    const { violations } = await page.evaluate(
      "axe.run({ exclude: ['tbody tr:nth-child(n+6)'] }, { resultTypes: ['violations'] })",
    );
    const serious = violations.filter(({ impact }) => ['serious', 'critical'].includes(impact));
    assert.deepEqual(
      serious.map(({ nodes }) => `${name}, ${look}: ${nodes[0].html}: ${nodes[0].failureSummary}`),
      [],
    );
    assert.ok(
      await page.evaluate('document.documentElement.scrollWidth <= innerWidth'),
      `${name} is too wide for the look ${look}`,
    );
  }
}

async function visit(browser, problems, { address }, httpCredentials) {
  const [page, base] = [await browser.newPage({ viewport: DESKTOP, httpCredentials }), await proxy(address)];
  page.setDefaultTimeout(Number(process.env.PATIENCE_MS ?? 90_000));
  page.on('pageerror', (error) => problems.push(error.stack));
  page.on('console', (message) => /Content Security/.test(message.text()) && problems.push(message.text()));
  page.on(
    'request',
    (request) => request.url().startsWith(base) || request.url().startsWith('data:') || problems.push(request.url()),
  );
  const front = async () => ((await page.getByRole('dialog').count()) ? page.getByRole('dialog') : page);
  await page.goto(base);
  return {
    page,
    go: (hash) => page.goto(base + hash),
    see: (text) => page.getByText(text).filter({ visible: true }).first().waitFor(),
    row: (name) => page.getByRole('row', { name }).first().waitFor(),
    follow: (name) => page.getByRole('link', { name, exact: true }).first().click(),
    press: async (name) => (await front()).getByRole('button', { name, exact: true }).click(),
    fill: async (label, text) => (await front()).getByLabel(label, { exact: true }).fill(text),
    inspect: (name) => inspect(page, name),
  };
}

async function walk(story) {
  const args = [
    '--disable-gpu',
    '--disable-quic',
    '--disable-background-networking',
    '--disable-component-update',
    '--disable-sync',
  ];
  const [browser, problems] = [await chromium.launch({ executablePath: CHROMIUM, args }), []];
  try {
    await story((...target) => visit(browser, problems, ...target));
    assert.deepEqual(problems, []);
  } catch (error) {
    process.exitCode = 1;
    const text = await browser.contexts().at(-1)?.pages()[0].innerText('body');
    console.error(error, problems, text?.slice(0, 1200), '…', text?.slice(1200).slice(-500));
  }
  await browser.close();
  for (const [child, exit] of children.reverse()) if (child.kill()) await exit;
  process.exit();
}

module.exports = { assert, broker, site, start, walk };
