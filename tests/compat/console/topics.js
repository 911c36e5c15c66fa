// Creates a topic, follows, searches, plots and downloads its records, changes it, and deletes it.
const fs = require('node:fs');
const { assert, broker, walk } = require('./walk');

walk(async (visit) => {
  const own = await broker('log.retention.ms=-1');
  const { page, go, see, row, follow, press, fill, inspect } = await visit(own);
  assert.equal((await (await fetch(`http://${own.address}`)).json()).name, 'tidemark');
  await follow('Edges');
  await see('This cluster accepts no edges.');
  await follow('Topics');
  await see('There are no topics');
  await inspect('empty');

  // The keyboard alone creates the topic.
  await page.keyboard.press('Tab');
  await page.keyboard.press('Enter');
  await page.keyboard.type('notes');
  await inspect('create');
  await page.keyboard.press('Enter');
  await see('There are no recent records.');

  const value = '{"id":9223372036854775807,"price":21.50,"note":"<img src=x>"}';
  await press('Post a record');
  await fill('Key (optional)', '<b>Küche</b> 100%');
  await fill('Value', value);
  await press('Post');
  await row(`<b>Küche</b> 100% ${value}`);
  await page.getByRole('row').getByRole('button').click();
  await see('"id": 9223372036854775807, "price": 21.50');
  assert.equal(await page.locator(':is(main, dialog) :is(img, td b)').count(), 0);
  await inspect('record');
  await page.keyboard.press('Escape');
  await page.route('**/admin/topics/notes', async (route) => {
    const text = await (await route.fetch()).text();
    await route.fulfill({ body: text.replace('"latest":1', '"latest":9223372036854775807') });
  });
  await follow('Partitions');
  await row('9223372036854775807');
  await see('9,223,372,036,854,775,807');
  await page.unrouteAll({ behavior: 'wait' });

  const start = Date.UTC(2026, 10, 23, 10);
  const reading = (n) =>
    JSON.stringify({ key: `oven-${n % 2}`, timestamp: start + n * 1000, value: { t: n, 'a b': { c: -n } } });
  own.cli('topic create sensors --partitions 2');
  own.cli('produce sensors --json', Array.from({ length: 250 }, (_, n) => reading(n)).join('\n'));
  await go('#sensors');
  await row('"t":249');
  own.cli('produce sensors --json', reading(250));
  await row('"t":250');
  await see('251 records from 2026-11-23 10:00:00');
  await inspect('records');

  await fill('Filter', 't > 30');
  await press('Search');
  await see('write value.t');
  await fill('Filter', "value.t + 1 > 30 AND key LIKE '%-1'");
  await press('Search');
  await row('"t":31');
  await press('Later records');
  await see('The search is complete, with 110 records.');
  const box = await page.getByRole('img', { name: '251 records' }).boundingBox();
  await page.mouse.move(box.x + box.width / 4, box.y + 20);
  await page.mouse.down();
  await page.mouse.move(box.x + box.width / 2, box.y + 20);
  await page.mouse.up();
  await see('records from 2026-11-23 10:01:0');
  await press('Dates…');
  await fill('From (UTC)', '2026-11-23T10:01:40');
  await fill('To (UTC)', '2026-11-23T10:01:50');
  await press('Show');
  await see('with 5 records.');
  await page.reload();
  await see('with 5 records.');
  await inspect('search');
  await press('Download');
  const [download] = await Promise.all([page.waitForEvent('download'), follow('NDJSON')]);
  assert.deepEqual(
    fs
      .readFileSync(await download.path(), 'utf8')
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line).t),
    [101, 103, 105, 107, 109],
  );
  await press('Close');

  await follow('Plot');
  await row('oven-1 5 101 105 109');
  await fill('Field', await page.locator('#numbers option').last().getAttribute('value'));
  await fill('Filter', '');
  await press('Plot');
  await row('oven-0 5 -108 -104 -100');
  await page.goBack();
  await row('oven-1 5 101 105 109');

  await follow('Partitions');
  await press('Add partitions');
  await press('Add');
  await row(/^2 1 1 0 0/);
  await inspect('partitions');
  await follow('Settings');
  await press('Change segment.ms');
  await fill('Value', 'soon');
  await press('Change');
  await page.getByRole('dialog').getByRole('alert').getByText('soon').waitFor();
  await fill('Value', '9223372036854775806');
  await press('Change');
  await row('segment.ms changed 9223372036854775806');
  await inspect('settings');
  await press('Reset segment.ms');
  await press('Reset');
  await row('segment.ms 604800000');
  await press('Change retention.ms');
  await fill('Value', '365');
  await press('Change');
  await see('under its retention of 365 ms');
  await inspect('retention');
  await press('Cancel');
  assert.doesNotMatch(own.cli('topic config get sensors'), /=365/);

  await go('#/topics/sensors?from=earliest');
  await see('These are the records 1 to 100.');
  own.cli('topic delete sensors');
  own.cli('produce sensors another');
  await press('Later records');
  await see('topic sensors was deleted and created again');
  await row('another');
  await press('Delete');
  await see('has 1 record');
  await see('tidemark topic restore sensors');
  await press('Delete the topic');
  assert.match(own.cli('topic list'), /sensors/);
  await fill('Type the name to confirm', 'sensors');
  await press('Delete the topic');
  await see('The topic sensors is deleted.');
  assert.doesNotMatch(own.cli('topic list'), /sensors/);

  // One of many partitions has all records, and their times run backwards.
  own.cli('topic create skewed --partitions 50');
  const late = (n) => JSON.stringify({ key: 'a', timestamp: Date.now() - n * 420_000, value: `late-${n}.` });
  own.cli('produce skewed --json', Array.from({ length: 100 }, (_, n) => late(n)).join('\n'));
  await go('#/topics/skewed');
  await row('late-0.');
  await page.getByLabel('Range').selectOption('Last hour');
  await see('The search is complete, with 9 records.');
  own.cli('topic create ahead --partitions 2');
  own.cli('produce ahead --partition 0 --json', Array.from({ length: 100 }, (_, n) => late(n - 1)).join('\n'));
  own.cli('produce ahead --partition 1 fresh');
  await go('#/topics/ahead');
  await row('fresh');
  await go('#/topics/missing');
  await page.getByRole('alert').getByText('does not exist').waitFor();
});
