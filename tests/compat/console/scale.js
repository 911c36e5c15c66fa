// With 10,000 topics or 1,000 sites, a list needs one request and builds one page of rows. The times are printed, not judged.
const { assert, broker, walk } = require('./walk');

walk(async (visit) => {
  const own = await broker();
  for (let site = 0; site < 10; site++) {
    own.cli(
      `topic create ${Array.from({ length: 1000 }, (_, n) => `site-${site}.sensor-${n}`).join(' ')} --config tidemark.storage=volatile`,
    );
  }
  const { page, see, row, follow, press, fill, inspect } = await visit(own);
  await see('Brokers up');
  const paths = new Set();
  page.on('request', (request) => request.url().match(/topics|streams/) && paths.add(request.url()));
  console.time('opening the list');
  await follow('Topics');
  await see('1 to 50 of 10,000');
  console.timeEnd('opening the list');
  console.time('searching it');
  await fill('Search topics', 'SITE-7.');
  await see('1 to 50 of 1,000');
  console.timeEnd('searching it');
  await press('Next');
  await row('site-7.sensor-99');
  assert.deepEqual([paths.size, await page.locator('tbody tr').count()], [1, 50]);
  await page.reload();
  await see('51 to 100 of 1,000');
  await inspect('topics');

  const core = await broker('tidemark.edge.listener=127.0.0.1:0');
  for (let n = 0; n < 1000; n++) await core.post(`v1/admin/edges/site-${n}/invite`, { labels: { ring: `${n % 4}` } });
  const sites = await visit(core);
  await sites.follow('Edges');
  await sites.see('1 to 50 of 1,000');
  await sites.page.selectOption('#label', 'ring=3');
  await sites.see('1 to 50 of 250');
  await sites.inspect('edges');
  await sites.page.selectOption('#state', 'online');
  await sites.see('Nothing matches.');

  const now = Date.now();
  const minutes = Array.from({ length: 29 * 1440 }, (_, n) => `${now - (29 * 1440 + 5 - n) * 60_000},${n % 50}\n`);
  core.cli('topic create sensors --config retention.ms=-1');
  core.cli('produce sensors --csv --time-column at', `at,t\n${minutes.join('')}`);
  core.cli('route add r --from sensors --to minutes --window 1m --grace 100ms --select MAX(value.t)AS\tpeak');
  await sites.go('#/topics/minutes?tab=plot&from=-30d');
  await sites.row(/41,760 0 [\d.]+ 49/);
});
