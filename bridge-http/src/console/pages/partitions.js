// The partitions of a topic.

import { request } from '../lib/api.js';
import { ask } from '../lib/dialog.js';
import { UNKNOWN, bytes, count, counted, sum } from '../lib/format.js';
import { List } from '../lib/table.js';
import { badge, button, field, figures } from '../lib/widgets.js';
import { topicPath } from './topics.js';

/** @import {Int} from '../lib/json.js' */
/** @import {View} from '../lib/view.js' */
/** @typedef {{partition: number, leader: ?number, replicas: number[], isr: number[], bytes: ?Int, earliest: ?Int, latest: ?Int}} Partition */

/** @type {import('../lib/table.js').Column<Partition>[]} */
const COLUMNS = [
  { title: 'Partition', cell: ({ partition }) => partition, order: ({ partition }) => partition },
  { title: 'Leader', cell: ({ leader }) => leader ?? badge('bad', 'none') },
  {
    title: 'Replicas',
    cell: ({ replicas, isr }) =>
      replicas.map((id) => (isr.includes(id) ? badge('good', `${id}`) : badge('warning', `${id} is behind`))),
  },
  { title: 'First offset', kind: 'number', cell: ({ earliest }) => earliest ?? UNKNOWN },
  {
    title: 'Next offset',
    kind: 'number',
    cell: ({ latest }) => latest ?? UNKNOWN,
    order: ({ latest }) => Number(latest),
  },
  { title: 'Size', kind: 'number', cell: (one) => bytes(one.bytes), order: (one) => Number(one.bytes) },
];

/** @param {View} view @param {number} present */
function add(view, present) {
  ask(view, {
    title: `Add partitions to ${view.name}`,
    verb: 'Add',
    text: 'New records of a key may then go to another partition than its older ones. Partitions cannot be removed.',
    content: field('New number of partitions', 'total', {
      type: 'number',
      required: true,
      min: present + 1,
      value: present + 1,
    }),
    async run({ total }) {
      await request(topicPath(view.name), { json: { partitions: Number(total) } });
      return `The topic has ${counted(Number(total), 'partition')}.`;
    },
  });
}

/** @param {View} view */
export function partitionsTab(view) {
  /** @type {Partition[]} */
  let partitions = [];
  const tools = button('Add partitions', () => add(view, partitions.length));
  const list = new List(view, {
    label: 'Partitions',
    columns: COLUMNS,
    name: ({ partition }) => String(partition),
    none: () => null,
    tools,
  });
  const total = (/** @type {'bytes' | 'earliest' | 'latest'} */ name) =>
    partitions.some((one) => one[name] === null) ? null : sum(partitions.map((one) => one[name]));
  return view.region(async () => {
    ({ partitions } = await view.request(topicPath(view.name)));
    const [first, next] = [total('earliest'), total('latest')];
    const offsets = first === null || next === null ? null : next - first;
    return [
      figures([
        ['Partitions', count(partitions.length)],
        ['Offsets', count(offsets)],
        ['Size', bytes(total('bytes'))],
      ]),
      list.show(partitions),
    ];
  });
}
