// The groups and queues that read one topic.

import { count, counted, sum } from '../lib/format.js';
import { List } from '../lib/table.js';
import { empty, notice } from '../lib/widgets.js';
import { GROUP_COLUMNS, totalLag } from './groups.js';
import { topicPath } from './topics.js';

/** @param {import('../lib/view.js').View} view */
export function consumersTab(view) {
  /** @type {List<import('./groups.js').Group>} */
  const list = new List(view, {
    label: 'Consumers',
    columns: [
      ...GROUP_COLUMNS,
      { title: 'Members', kind: 'number wide-only', cell: ({ members }) => count(members?.length) },
      {
        title: 'Lag in this topic',
        kind: 'number',
        cell: totalLag,
        order: ({ partitions }) => Number(sum(partitions.map(({ lag }) => lag))),
      },
    ],
    name: ({ group }) => group,
    none: () =>
      empty(
        'No group that you may see reads this topic.',
        'A reader appears here only if it belongs to a group or a queue:',
        `tidemark consume ${view.name} --group readers`,
      ),
  });
  return view.region(async () => {
    const { groups, unknown_groups: unknown } = await view.request(`${topicPath(view.name)}/consumers`);
    const warning = `The list may be incomplete, because ${counted(unknown, 'group')} could not be described.`;
    return [list.show(groups), unknown > 0 && notice('warning', warning)];
  }, 5000);
}
