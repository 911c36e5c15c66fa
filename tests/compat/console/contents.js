// Checks that lists, counts and downloads agree, and visits words, bytes, headers, consumers, routes and tables.
const fs = require('node:fs');
const os = require('node:os');
const { assert, broker, walk } = require('./walk');

walk(async (visit) => {
  const own = await broker();
  const { page, go, see, row, follow, press, fill, inspect } = await visit(own);
  const write = (target, length, record) =>
    own.cli(`produce ${target} --json`, Array.from({ length }, (_, n) => JSON.stringify(record(n))).join('\n'));
  const old = (n) => ({ key: `k${n}`, timestamp: Date.now() - 86_400_000, value: 'old' });
  const downloaded = async () => {
    await press('Download');
    const [download] = await Promise.all([page.waitForEvent('download'), follow('NDJSON')]);
    await press('Close');
    return fs.readFileSync(await download.path(), 'utf8').split('\n').length - 1;
  };

  own.cli('topic create wide --partitions 60');
  write('wide', 1500, old);
  write('wide --partition 7', 200, (n) => ({ value: `new-${n}` }));
  await go('#/topics/wide');
  await row('new-199');
  const values = await page.locator('td.value').allInnerTexts();
  assert.deepEqual(
    values,
    Array.from({ length: 100 }, (_, n) => `new-${199 - n}`),
  );

  write('late', 100, () => ({ value: 'recent' }));
  write('late', 500, old);
  await go('#/topics/late?from=-1h');
  await see(/^100 records from/);
  assert.equal(await downloaded(), 100);

  own.cli('topic create meters -c tidemark.payload=json -c tidemark.payload.time=value.at');
  const measured = (hours, state) => () => ({ value: JSON.stringify({ at: Date.now() - hours * 3_600_000, state }) });
  write('meters', 7, measured(0.5, 'fresh'));
  write('meters', 300, measured(30, 'backlog'));
  await go('#/topics/meters?from=-1h');
  await see(/^7 records from .*, by value\.at/);
  await row('fresh');
  assert.doesNotMatch(await page.innerText('main'), /backlog/);
  assert.equal(await downloaded(), 7);

  own.cli('produce mixed', ['{"room":"K\\u00fcche","door":"OPEN"}', "it's 100% open", '100 open', '4711'].join('\n'));
  own.cli('produce mixed', Buffer.from([0, 0, 0, 42]));
  const double = Buffer.from('4035800000000000', 'hex');
  await fetch(`http://${own.address}/v1/streams/mixed/records`, { method: 'POST', body: double });
  await go('#/topics/mixed');
  await row('int32 42 hex 00 00 00 2a');
  await row('float64 21.5');
  await press('Post a record');
  await fill('Value', 'with headers');
  await fill('Headers (optional)', 'traceId: a=1\n\nGröße = 50% °C');
  await inspect('post');
  await press('Post');
  await row('with headers');
  assert.match(own.cli('consume mixed --last 1 --format {header:traceId}|{header:Größe}'), /^a=1\|50% °C$/m);
  await inspect('binary');
  await page.getByRole('row', { name: 'door' }).getByRole('button').click();
  await page.getByText('Hex view of 35 bytes').click();
  await see('0000 7b 22 72 6f');
  await inspect('hex');
  await press('Close');
  for (const [words, found] of Object.entries({
    open: 3,
    'küche Open': 1,
    "100% it's": 1,
    '"100 open"': 1,
    471: 1,
    traceid: 1,
  })) {
    await fill('Words', words);
    await press('Search');
    await see(`The search is complete, with ${found} record`);
    assert.equal(await downloaded(), found, words);
  }
  own.cli(
    'produce spelled',
    Buffer.from('Grüße aus Halle\n\xff\0 embedded\n{"odd":"\\ud800","url":"a\\/b"}', 'latin1'),
  );
  for (const words of ['grüße', 'embedded', 'a/b']) {
    await go(`#/topics/spelled?from=earliest&words=${encodeURIComponent(words)}`);
    await see('The search is complete, with 1 record');
    assert.equal(await downloaded(), 1, words);
  }
  await go('#/topics/mixed');

  own.cli('group reset billing --topic late --topic mixed --to earliest --yes');
  own.cli('group reset unrelated --topic wide --to earliest --yes');
  await follow('Consumers');
  await row(/^billing consumer group Empty 0 7$/);
  assert.doesNotMatch(await page.innerText('main'), /unrelated/);
  await inspect('consumers');

  await follow('Routes');
  await press('Create a route');
  await fill('Name', 'fresh');
  await fill('From topic', 'absent');
  await fill('To topic', 'recent');
  await press('Create');
  await see(/topic absent/i);
  await fill('From topic', 'late');
  await fill('Filter (optional)', "value = 'recent'");
  await press('Create');
  await row("fresh late → recent where value = 'recent' running 0");
  await inspect('routes');
  assert.equal(own.cli('consume recent'), 'recent\n'.repeat(100));
  await press('Delete fresh');
  await press('Delete the route');
  await see('There are no routes');
  await follow('Tables');
  await see('There are no tables');
  const lake = fs.mkdtempSync(`${os.tmpdir()}/lake-`);
  own.cli(`table create history --from recent --to file://${lake}`);
  await row(/^history recent → file:\S+ running 100 \d+ .* 0 /);
  await inspect('tables');
  own.cli('table delete history');
  fs.rmSync(lake, { recursive: true });
  await follow('Mirrors');
  await see('no mirrored topics');
  await go('#/access?tab=acls');
  await see('ACLs are off');
});
