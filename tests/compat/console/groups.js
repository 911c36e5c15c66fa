// Looks at a group's lag and members, resets its offsets, and deals with the records of a queue.
const { assert, broker, start, walk } = require('./walk');

walk(async (visit) => {
  const own = await broker('group.initial.rebalance.delay.ms=0');
  const { see, row, follow, press, fill, inspect } = await visit(own);
  await follow('Groups and queues');
  await see('There are no groups');

  const odd = '<i>billing</i>/eu?#%+ü';
  own.cli('produce orders', 'a\nb\nc\nd\ne\n');
  own.cli(`group reset ${odd} --topic orders --to 3 --yes`);
  start(process.env.TIDEMARK, ['consume', 'orders', '--group', 'shipping', '--bootstrap', own.kafka]);
  own.cli('queue set workers --dead-letters dlq.orders');
  const work = async (verb, body) => (await own.post(`v1/groups/workers/queues/orders/records:${verb}`, body)).json();
  const receive = async () => (await work('receive', { max: 5, wait: '20s', from: 'earliest' })).records;
  const [first, ...rest] = (await receive()).map(({ receipt }) => receipt);
  await work('reject', { receipts: [first] });
  await work('acknowledge', { receipts: rest });
  await row(`${odd} consumer group Empty orders 0 2`);
  await row('shipping consumer group Stable orders 1');
  await row('workers queue');
  await inspect('groups');

  const preview = async () => {
    await press('Reset offsets');
    await fill('New position', 'earliest');
    await press('Preview');
  };
  await follow('shipping');
  await row(/127\.0\.0\.1 .* orders-0/);
  await inspect('group');
  await preview();
  await see(/shipping has .*member/);
  await press('Cancel');

  await follow('Groups and queues');
  await follow(odd);
  await preview();
  await row('orders-0 3 0 repeats 3');
  await inspect('reset');
  assert.equal(JSON.parse(own.cli(`group describe ${odd} --json`)).partitions[0].offset, 3);
  await press('Reset');
  await row('orders 0 0 5 5');
  await press('Delete');
  await press('Delete the group');
  await see('is deleted.');
  assert.doesNotMatch(own.cli('group list'), /billing/);

  await follow('workers');
  await row('orders-0 at 0');
  await inspect('queue');
  await press('Redrive');
  await press('Redrive');
  await row('orders 1 0 0 0');
  assert.deepEqual(
    (await receive()).map(({ value }) => value),
    ['a'],
  );

  const job = async (verb, body) => (await own.post(`v1/groups/plain/queues/orders/records:${verb}`, body)).json();
  await job('reject', { receipts: (await job('receive', { max: 2 })).records.map(({ receipt }) => receipt) });
  own.cli('topic create aside');
  await press('Close');
  await follow('Groups and queues');
  await follow('plain');
  await row(/orders-0 at 1 .*rejected 1 b/);
  await inspect('queue-records');
  await press('Move orders-0 at 1');
  await fill('Topic', 'aside');
  await press('Move the record');
  await see('The record is moved.');
  assert.equal(own.cli('consume aside').trim(), 'b');
  await press('Remove orders-0 at 2');
  await press('Remove the record');
  await see('The record is removed.');
  await press('Redrive orders-0 at 0');
  await press('Redrive the record');
  await see('The record is redriven.');
  await press('Purge waiting');
  await press('Purge them all');
  await see('The queue has given up 3 records.');
});
