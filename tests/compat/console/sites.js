// Runs examples/sites.py through an outage of its core and the replacement of an edge, and manages edges and devices.
const { assert, broker, site, start, walk } = require('./walk');

walk(async (visit) => {
  const demo = start('python3', ['-u', `${__dirname}/../../../examples/sites.py`, '--program', process.env.TIDEMARK]);
  const next = async () => site(...(await demo.expect(/console at http:\/\/(.*)\/ and Kafka at (.*)/)).slice(1));
  const [core, edge] = [await next(), await next()];
  const atEdge = await visit(edge);
  const { page, go, see, row, follow, press, fill, inspect } = await visit(core);
  await see('2 of 2 online');
  await demo.expect(/0 at plant-7, 0 at harbour/);

  demo.child.stdin.write('\n');
  await see('The broker cannot be reached.');
  await demo.expect(/stopped.* \d\d at plant-7/);
  await atEdge.see('This site is not connected to its core');
  await atEdge.see(/Waiting to go up([4-9]\d|\d{3})/);
  await atEdge.inspect('offline');
  await atEdge.page.close();
  demo.child.stdin.write('\n');
  await demo.expect(/is up.* 0 at plant-7, 0 at harbour/);
  await page.getByText('The broker cannot be reached.').waitFor({ state: 'detached' });
  await see('2 of 2 online');
  assert.doesNotMatch(await page.innerText('main'), /link to the core is down/);
  await inspect('overview');
  await follow('Mirrors');
  await row('plant-7.sensors sensors exact mirroring');
  await inspect('mirrors');
  await go('#/topics/plant-7.sensors?tab=plot');
  await row(/^oven-1 /);
  await inspect('plot');

  demo.child.stdin.write('r\n');
  await demo.expect(/An empty one has joined/);
  const legend = page.getByRole('row', { name: /^oven-1 / });
  await demo.expect(/0 at plant-7/);
  const plotted = await legend.innerText();
  for (let seconds = 0; (await legend.innerText()) === plotted; seconds++) {
    assert.ok(seconds < 60, 'the plot goes on');
    await demo.expect(/at plant-7/);
  }
  await follow('Overview');
  await see(/a new machine has replaced it/);

  await follow('Edges');
  await press('Invite an edge');
  await fill('Name', 'quarry');
  await fill('Labels (optional)', 'kind=mine, country=de');
  await press('Invite');
  const secret = () => page.locator('dialog pre').innerText();
  await broker(
    `tidemark.join.token=${(await secret()).match(/=(\S+)/)[1]}`,
    'tidemark.join.proxy=none',
    'tidemark.join.managed=true',
  );
  await inspect('invited');
  await press('Close');
  await row(/quarry.* online/);
  const file = `${process.env.SCRATCH}/mines.toml`;
  require('fs').writeFileSync(file, 'select.kind = "mine"\n[topics.loads]\n');
  core.cli(`edge apply ${file} --yes`);
  for (const [filter, value] of [
    ['#label', 'kind=mine'],
    ['#state', 'applied'],
  ]) {
    await page.selectOption(filter, value);
    await page.getByRole('row', { name: /^harbour/ }).waitFor({ state: 'detached' });
    await row('quarry country=de, kind=mine online applied');
    await page.selectOption(filter, '');
    await row(/^harbour/);
  }
  await press('Revoke quarry');
  await press('Revoke the edge');
  await row(/quarry.* revoked/);
  await inspect('edges');

  await follow('Devices');
  await see('There are no tenants');
  await press('Add a tenant');
  await fill('Name', 'acme');
  await press('Add');
  await see('This tenant has no devices yet.');
  await press('Add a device');
  await fill('Id', 'pump-1');
  await press('Add');
  const headers = { Authorization: `Basic ${btoa(`pump-1@acme:${await secret()}`)}` };
  await press('Close');
  await press('Command pump-1');
  await fill('Name', 'speed');
  await fill('Payload (optional)', '900');
  await inspect('command');
  await press('Send');
  const command = await core.post('telemetry', { t: 21.5 }, { ...headers, 'hono-ttd': '30' });
  assert.deepEqual([command.headers.get('hono-command'), await command.text()], ['speed', '900']);
  await core.post(`command/res/${command.headers.get('hono-cmd-req-id')}?hono-cmd-status=200`, { now: 900 }, headers);
  await see('"now": 900');
  await press('Close');
  await row(/pump-1 enabled (just now|.* ago)/);
  await inspect('devices');
  await page.route('**/v1/commands/**', (route) => route.continue({ url: route.request().url().replace('=20s', '=1s') }));
  await page.getByRole('button', { name: /command.* pump-1/i }).click();
  await fill('Name', 'stop');
  await press('Send');
  await see('when it wakes up within 5 minutes');
  assert.equal(await page.locator('dialog .bad').count(), 0);
  await inspect('asleep');
  await press('Close');
  await follow('pump-1');
  await row('{"t":21.5}');
  await page.goBack();
  await press('Delete pump-1');
  await press('Delete the device');
  await see('This tenant has no devices yet.');
  await follow('Devices');
  await row('acme enabled');
  await inspect('tenants');
});
