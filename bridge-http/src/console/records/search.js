// Shows the records of a range that match a filter, oldest first.

import { h } from '../lib/dom.js';
import { counted } from '../lib/format.js';
import { table } from '../lib/table.js';
import { button, card, empty } from '../lib/widgets.js';
import { countRecords } from './range.js';
import { Reader } from './reader.js';
import { RECORD_COLUMNS } from './rows.js';

/** @import {StoredRecord} from './reader.js' */

const ROWS = 100;
/** Large records fill a page before it has all its rows. */
const CHARACTERS = 10_000_000;

/**
 * Returns a condition with which the broker finds the records of a range by their devices' times, also the late ones.
 * @param {number} fromMs @param {number} toMs @param {string} [where]
 */
function between(fromMs, toMs, where) {
  const test = (/** @type {string} */ sign, /** @type {number} */ ms) =>
    Number.isFinite(ms) && `time ${sign} '${new Date(ms).toISOString()}'`;
  return [where?.trim() && `(${where})`, test('>=', fromMs), test('<', toMs)].filter(Boolean).join(' AND ');
}

/**
 * @param {import('../lib/view.js').View} view
 * @param {{title: string, topic: string, from?: string, where?: string, fromMs?: number, toMs?: number,
 *   columns?: import('../lib/table.js').Column<StoredRecord>[], none?: () => Node, tools?: () => Node[],
 *   follows?: boolean}} search
 */
export function foundRecords(
  view,
  { title, topic, from, where, fromMs = -Infinity, toMs = Infinity, columns = RECORD_COLUMNS, none, tools, follows },
) {
  const reader = new Reader(topic, { from }, { where });
  /** @type {StoredRecord[]} */
  let rows = [];
  let [earlier, characters, hasLeftRange, readsToEnd] = [0, 0, false, false];
  const isFull = () => rows.length >= ROWS || characters >= CHARACTERS;
  const isDone = () => reader.isAtEnd || isFull() || (hasLeftRange && !readsToEnd);

  const read = async () => {
    if (!reader.cursor && (from?.startsWith('-') || fromMs > -Infinity || toMs < Infinity)) {
      const range = await countRecords(view, 1);
      // Only the broker's clock says what a time ago is.
      if (from?.startsWith('-') && fromMs === -Infinity) fromMs = range.from;
      if (range.time) reader.selection = { where: between(fromMs, toMs, where) };
    }
    const page = await reader.next(hasLeftRange ? 1000 : ROWS - rows.length);
    const within = page.filter(({ timestamp }) => fromMs <= Number(timestamp) && Number(timestamp) < toMs);
    hasLeftRange = page.length > 0 && page.every(({ timestamp }) => Number(timestamp) >= toMs);
    characters += within.reduce((total, { value }) => total + (value?.length ?? 0), 0);
    rows.push(...within);
  };
  const goOn = () => {
    if (isFull()) [earlier, characters, rows] = [earlier + rows.length, 0, []];
    else readsToEnd = true;
    view.refresh();
  };
  const footer = () => {
    const found = counted(earlier + rows.length, 'record');
    if (reader.isAtEnd && !(follows && isFull())) return h('span', {}, `The search is complete, with ${found}.`);
    if (!isDone()) return h('span', { class: 'loading' }, `The search is running, with ${found} so far.`);
    if (isFull())
      return [
        h('span', {}, `These are the records ${earlier + 1} to ${earlier + rows.length}.`),
        button('Later records', goOn),
      ];
    return [
      h('span', {}, `The search has passed the end of the range, with ${found}.`),
      button('Look for records that came late', goOn),
    ];
  };

  return view.region(
    async () => {
      if (!isDone() || (follows && !isFull())) await read();
      const nothing =
        isDone() &&
        !earlier &&
        (none?.() ?? empty('No record matches.', 'Choose a longer range, or change the filter.'));
      const content = [h('div', {}, rows.length ? table(title, columns, rows) : nothing), h('footer', {}, footer())];
      return [h('div', { class: 'stack' }, reader.notices()), card(title, content, tools?.() ?? 'Oldest first')];
    },
    () => (isDone() ? 3000 : 0),
  );
}
