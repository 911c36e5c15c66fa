// The list of consumer groups and queues. Only the rows that are shown ask for their lag.

import { UNKNOWN, count, sum } from '../lib/format.js';
import { List } from '../lib/table.js';
import { href } from '../lib/view.js';
import { badge, empty, heading, link } from '../lib/widgets.js';

/** @import {Int} from '../lib/json.js' */
/** @import {View} from '../lib/view.js' */
/** @typedef {{group: string, state: string, protocol_type: string}} Listing */
/** @typedef {{topic: string, partition: number, offset: ?Int, end: ?Int, lag: ?Int, member: ?string}} Progress */
/** @typedef {{id: string, client_id: string, host: string, partitions: {topic: string, partition: number}[]}} Member */
/** @typedef {{client_id: string, principal: string, host: string, selector: string}} Receiver */
/** @typedef {{dead_letter_topic: ?string, problems: string[], receivers: Receiver[], waiting?: Int, in_progress?: Int, delayed?: Int, dead?: Int}} Queue */
/** @typedef {Listing & {members: ?Member[], partitions: Progress[], queue?: Queue}} Group */

/** @param {View} view @param {string} group @returns {Promise<Group>} */
export const describe = (view, group) => view.request('v1/admin/groups:describe', { query: { group } });

/** @param {Listing} group */
export const stateBadge = ({ state }) =>
  badge(state === 'Stable' ? 'good' : state === 'Empty' ? 'plain' : 'warning', state);

/** @param {Group} group */
export const topicsOf = ({ partitions }) => [...new Set(partitions.map(({ topic }) => topic))];

/** @param {Group} group */
export function totalLag({ partitions }) {
  const known = partitions.map(({ lag }) => lag).filter((lag) => lag !== null);
  return known.length ? `${known.length < partitions.length ? 'at least ' : ''}${count(sum(known))}` : UNKNOWN;
}

/** @param {Listing} group */
const kindOf = ({ protocol_type }) => (protocol_type === 'share' ? 'queue' : `${protocol_type || 'consumer'} group`);

/** @type {import('../lib/table.js').Column<Listing>[]} */
export const GROUP_COLUMNS = [
  { title: 'Name', kind: 'name', cell: ({ group }) => link(href('groups', group), group), order: ({ group }) => group },
  { title: 'Kind', kind: 'wide-only', cell: kindOf, order: kindOf },
  { title: 'State', cell: stateBadge, order: ({ state }) => state },
];

/** @param {View} view */
export function groupsPage(view) {
  /** Null stands for a group that cannot be described. @type {Map<string, ?Group>} */
  const details = new Map();
  const detail =
    (/** @type {(group: Group) => string} */ text) =>
    (/** @type {Listing} */ { group }) => {
      const known = details.get(group);
      return known ? text(known) : known === null ? UNKNOWN : '…';
    };
  const someTopics = (/** @type {Group} */ one) => topicsOf(one).slice(0, 4).fill('…', 3).join(', ');
  /** @type {List<Listing>} */
  const list = new List(view, {
    label: 'Groups',
    columns: [
      ...GROUP_COLUMNS,
      { title: 'Topics', kind: 'wide-only', cell: detail(someTopics) },
      { title: 'Members', kind: 'number wide-only', cell: detail(({ members }) => count(members?.length)) },
      { title: 'Lag', kind: 'number', cell: detail(totalLag) },
    ],
    name: ({ group }) => group,
    none: () =>
      empty(
        'There are no groups that you may see.',
        'A group or a queue appears when its first consumer joins:',
        'tidemark consume TOPIC --queue workers',
      ),
    onchange: () => view.refresh(),
  });
  const region = view.region(async (show) => {
    show(list.show((await view.request('v1/admin/groups')).groups));
    const waiting = list.visible.values();
    const work = async () => {
      for (const { group } of waiting) details.set(group, await describe(view, group).catch(() => null));
    };
    await Promise.all([work(), work(), work()]);
    list.draw();
    return list.element;
  }, 5000);
  return [heading('Groups and queues'), region];
}
