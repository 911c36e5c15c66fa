// The dead letters of a queue, and their redrive.

import { request } from '../lib/api.js';
import { ask, tell } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { count } from '../lib/format.js';
import { table } from '../lib/table.js';
import { href } from '../lib/view.js';
import { button, empty, link } from '../lib/widgets.js';
import { RECORD_COLUMNS } from '../records/rows.js';
import { foundRecords } from '../records/search.js';

/** @import {Column} from '../lib/table.js' */
/** @import {View} from '../lib/view.js' */
/** @import {StoredRecord} from '../records/reader.js' */

/** @param {StoredRecord} letter @param {string} name */
const fact = ({ headers }, name) => headers.findLast((header) => header.name === `__dlq.errors.${name}`)?.value;

/** @type {Column<StoredRecord>[]} */
const LETTERS = [
  RECORD_COLUMNS[0],
  {
    title: 'Original',
    kind: 'key wide-only',
    cell: (one) => `${fact(one, 'topic')}-${fact(one, 'partition')} at ${fact(one, 'offset')}`,
  },
  { title: 'Attempts', kind: 'number wide-only', cell: (one) => fact(one, 'delivery.count') },
  { title: 'Cause', kind: 'key', cell: (one) => fact(one, 'message') },
  ...RECORD_COLUMNS.slice(-1),
];

/** @type {Column<{topic: string, redriven: number, gone: number, postponed: number, without_letter: number}>[]} */
const OUTCOMES = [
  { title: 'Topic', kind: 'name', cell: ({ topic }) => topic },
  { title: 'Redriven', kind: 'number', cell: ({ redriven }) => count(redriven) },
  { title: 'Try again later', kind: 'number', cell: ({ postponed }) => count(postponed) },
  { title: 'Deleted', kind: 'number', cell: ({ gone }) => count(gone) },
  { title: 'Without a letter', kind: 'number', cell: ({ without_letter }) => count(without_letter) },
];

/** @param {View} view */
export function redrive(view) {
  ask(view, {
    title: `Redrive the dead records of ${view.name}?`,
    verb: 'Redrive',
    text: 'The workers of this queue get them again. Other consumers get only those that retention has removed.',
    async run() {
      const { topics } = await request('v1/admin/groups:redrive', { method: 'POST', query: { group: view.name } });
      return () => tell('The redrive has finished', table('Outcome', OUTCOMES, topics));
    },
  });
}

/** @param {View} view @param {string} topic */
export function deadLetters(view, topic) {
  const where = `headers."__dlq.errors.group" = '${view.name.replaceAll("'", "''")}'`;
  const none = () =>
    empty('There are no dead letters.', 'A record gets one when it is rejected, or has used up its attempts.');
  const place = h('span', {}, 'They stay in ', link(href('topics', topic, { where }), topic), ' after a redrive.');
  const tools = () => [place.cloneNode(true), button('Redrive', () => redrive(view))];
  return foundRecords(view, { title: 'Dead letters', topic, where, columns: LETTERS, none, tools, follows: true });
}
