// One consumer group or queue: its lag, its members and its records.

import { request } from '../lib/api.js';
import { ask } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { UNKNOWN, count, sentence } from '../lib/format.js';
import { List, table } from '../lib/table.js';
import { href } from '../lib/view.js';
import { button, card, empty, figures, heading, link, notice } from '../lib/widgets.js';
import { describe, stateBadge, topicsOf, totalLag } from './groups.js';
import { deadLetters } from './letters.js';
import { queueRecords } from './queue.js';
import { resetOffsets } from './reset.js';

/** @import {Column} from '../lib/table.js' */
/** @import {View} from '../lib/view.js' */
/** @import {Group, Member, Progress, Receiver} from './groups.js' */

/** @type {Column<Progress>[]} */
const PARTITIONS = [
  {
    title: 'Topic',
    kind: 'name',
    cell: ({ topic }) => link(href('topics', topic), topic),
    order: ({ topic }) => topic,
  },
  { title: 'Partition', kind: 'number', cell: ({ partition }) => partition },
  { title: 'Offset', kind: 'number wide-only', cell: ({ offset }) => offset ?? UNKNOWN },
  { title: 'End', kind: 'number wide-only', cell: ({ end }) => end ?? UNKNOWN },
  { title: 'Lag', kind: 'number', cell: ({ lag }) => count(lag), order: ({ lag }) => Number(lag) },
];

/** @type {Column<Member>[]} */
const MEMBERS = [
  { title: 'Client', kind: 'name', cell: ({ client_id }) => client_id },
  { title: 'Host', cell: ({ host }) => host.replace(/^\//, '') },
  { title: 'Member id', kind: 'code wide-only', cell: ({ id }) => id },
  {
    title: 'Partitions',
    cell: ({ partitions }) =>
      partitions
        .slice(0, 21)
        .map((one) => `${one.topic}-${one.partition}`)
        .fill('…', 20)
        .join(', '),
  },
];

/** @type {Column<Receiver>[]} */
const RECEIVERS = [
  { title: 'Client', kind: 'name', cell: ({ client_id }) => client_id },
  { title: 'Host', cell: ({ host }) => host },
  { title: 'User', kind: 'wide-only', cell: ({ principal }) => principal },
  { title: 'Selector', kind: 'code wide-only', cell: ({ selector }) => selector },
];

/** @param {Group} group */
function totals(group) {
  const { queue, members } = group;
  /** @type {[string, string][]} */
  const counts = queue
    ? [
        ['Waiting', count(queue.waiting)],
        ['In progress', count(queue.in_progress)],
        ['Delayed', count(queue.delayed)],
        ['Dead', count(queue.dead)],
      ]
    : [['Lag', totalLag(group)]];
  const all = members && members.length + (queue?.receivers.length ?? 0);
  return figures([['State', stateBadge(group)], ['Members', count(all)], ...counts]);
}

/** @param {View} view */
function remove(view) {
  ask(view, {
    title: `Delete ${view.name}?`,
    verb: 'Delete the group',
    text: 'Its offsets are deleted, so its next consumer may skip or repeat records. The topics stay.',
    destroys: true,
    async run() {
      await request('v1/admin/groups:delete', { method: 'POST', query: { group: view.name } });
      location.replace(href('groups'));
      return `The group ${view.name} is deleted.`;
    },
  });
}

/** @param {View} view */
export function groupPage(view) {
  const none = () => empty('The group has no offsets.', 'They appear when a member commits one.');
  const list = new List(view, { label: 'Offsets', columns: PARTITIONS, name: ({ topic }) => topic, none });
  /** @type {Group | undefined} */
  let group;
  /** @type {Node | undefined} */
  let letters;
  const region = view.region(async () => {
    const { queue, members, partitions } = (group = await describe(view, view.name));
    letters ??= queue?.dead_letter_topic ? deadLetters(view, queue.dead_letter_topic) : undefined;
    const records = queue && (await queueRecords(view, Boolean(letters)));
    return [
      h(
        'div',
        { class: 'stack tight' },
        queue?.problems.map((problem) => notice('warning', sentence(problem))),
      ),
      totals(group),
      list.show(partitions),
      h('div', {}, members?.length ? card('Members', table('Members', MEMBERS, members)) : null),
      h('div', {}, queue?.receivers.length ? card('Receivers', table('Receivers', RECEIVERS, queue.receivers)) : null),
      h('div', { class: 'stack' }, records),
      letters,
    ];
  });
  const actions = [
    button('Reset offsets', () => resetOffsets(view, group ? topicsOf(group) : [])),
    button('Delete', () => remove(view), 'danger'),
  ];
  return [heading(view.name, actions, link(href('groups'), 'Groups and queues')), region];
}
