// The unfinished and the dead records of a queue, and what an operator can do with them.

import { request } from '../lib/api.js';
import { ask } from '../lib/dialog.js';
import { counted, time } from '../lib/format.js';
import { table } from '../lib/table.js';
import { action, button, card, empty, field } from '../lib/widgets.js';
import { redrive } from './letters.js';

/** @import {Int} from '../lib/json.js' */
/** @import {Column} from '../lib/table.js' */
/** @import {View} from '../lib/view.js' */
/** @typedef {{topic: string, partition: number, offset: Int, timestamp: Int, value: ?string, state: string, attempts: number}} Entry */

/** @param {Entry} entry */
const nameOf = ({ topic, partition, offset }) => `${topic}-${partition} at ${offset}`;

/** @param {View} view @param {string} verb @param {Entry} entry @param {object} [more] */
const change = (view, verb, { topic, partition, offset }, more) =>
  request(`v1/admin/groups:${verb}Record`, {
    query: { group: view.name },
    json: { topic, partition, offset: Number(offset), ...more },
  });

/** @param {View} view @param {Entry} entry */
const retry = (view, entry) =>
  ask(view, {
    title: `Redrive ${nameOf(entry)}?`,
    verb: 'Redrive the record',
    text: 'The workers of this queue get it again.',
    run: () => change(view, 'redrive', entry).then(() => 'The record is redriven.'),
  });

/** @param {View} view @param {Entry} entry */
const move = (view, entry) =>
  ask(view, {
    title: `Move ${nameOf(entry)}?`,
    verb: 'Move the record',
    text: 'The topic gets a copy, and this queue no longer delivers the record.',
    content: field('Topic', 'to', { required: true }),
    async run({ to }) {
      const { appended } = await change(view, 'move', entry, { to: to.trim() });
      return appended ? 'The record is moved.' : 'The record is removed. The topic has got it in an earlier move.';
    },
  });

/** @param {View} view @param {Entry} entry */
const remove = (view, entry) =>
  ask(view, {
    title: `Remove ${nameOf(entry)}?`,
    verb: 'Remove the record',
    text: 'This queue no longer delivers it. It stays in its topic.',
    destroys: true,
    run: () => change(view, 'remove', entry).then(() => 'The record is removed.'),
  });

/** @param {View} view @param {boolean} dead */
const purge = (view, dead) =>
  ask(view, {
    title: `Purge the ${dead ? 'dead' : 'waiting'} records of ${view.name}?`,
    verb: 'Purge them all',
    text: 'This queue no longer delivers them. They stay in their topics, and workers keep the records that they have.',
    destroys: true,
    async run() {
      const { deleted } = await request('v1/admin/groups:purge', { query: { group: view.name }, json: { dead } });
      return `The queue has given up ${counted(deleted, 'record')}.`;
    },
  });

/** @param {View} view @param {boolean} dead @returns {Column<Entry>[]} */
const columns = (view, dead) => [
  { title: 'Record', kind: 'key', cell: nameOf },
  { title: 'Time', kind: 'wide-only', cell: ({ timestamp }) => time(timestamp) },
  { title: 'State', cell: ({ state }) => state },
  { title: 'Attempts', kind: 'number wide-only', cell: ({ attempts }) => attempts },
  { title: 'Value', kind: 'code', cell: ({ value }) => value?.slice(0, 200) },
  {
    title: 'Actions',
    kind: 'actions',
    cell: (entry) =>
      entry.state !== 'in progress' && [
        dead && action('Redrive', nameOf(entry), () => retry(view, entry)),
        action('Move', nameOf(entry), () => move(view, entry)),
        action('Remove', nameOf(entry), () => remove(view, entry)),
      ],
  },
];

/**
 * Returns nothing for a user who may not read the records. The dead ones of a queue with letters are shown as letters.
 * @param {View} view @param {boolean} hasLetters
 */
export async function queueRecords(view, hasLetters) {
  /** @type {?{waiting: Entry[], dead: Entry[]}} */
  const found = await view.request('v1/admin/groups:records', { query: { group: view.name } }).catch(() => null);
  if (!found) return null;
  const { waiting, dead } = found;
  return [
    waiting.length
      ? card(
          'First unfinished records',
          table('Unfinished records', columns(view, false), waiting),
          button('Purge waiting', () => purge(view, false), 'danger'),
        )
      : null,
    dead.length
      ? card('First dead records', table('Dead records', columns(view, true), dead), [
          button('Redrive all', () => redrive(view)),
          button('Purge dead', () => purge(view, true), 'danger'),
        ])
      : !hasLetters &&
        card('Dead records', empty('There are none.', 'A record is dead when it is rejected, or has no attempt left.')),
  ];
}
