// Follows a topic. It asks for pages instead of an event stream, so a busy topic cannot flood the browser.

import { h } from '../lib/dom.js';
import { table } from '../lib/table.js';
import { badge, button, card, empty, notice } from '../lib/widgets.js';
import { distinct, newest } from './newest.js';
import { RECORD_COLUMNS } from './rows.js';
import { condition } from './words.js';

const ROWS = 100;
/** A reader that needs more pages than this to catch up skips to the end. */
const PAGES_MAX = 10;

/** @param {import('../lib/view.js').View} view */
export function liveRecords(view) {
  const [name, where] = [view.name, condition(view.params)];
  /** @type {import('./reader.js').StoredRecord[]} */
  let rows = [];
  /** @type {import('./reader.js').Reader |  undefined} */
  let reader;
  let [isPaused, hasSkipped] = [false, false];

  const catchUp = async () => {
    if (!reader) ({ rows, reader, isCut: hasSkipped } = await newest(name, ROWS, where));
    for (let pages = 0; pages < PAGES_MAX && view.isOpen; pages++) {
      rows = distinct([...(await reader.next(1000)).reverse(), ...rows]).slice(0, ROWS);
      if (reader.isAtEnd) return;
    }
    [reader.cursor, reader.start, hasSkipped] = [undefined, { tail: 1 }, true];
  };
  const toggle = () => {
    isPaused = !isPaused;
    view.refresh();
  };
  const none = () =>
    where
      ? empty('No recent record matches.', 'New ones appear here. Press Search to look through the whole topic.')
      : empty(
          'There are no recent records.',
          'They appear here as they arrive. Press "Post a record", or run:',
          `tidemark produce ${name} '{"t":21.5}'`,
        );

  return view.region(async () => {
    if (!isPaused) await catchUp();
    const skipped =
      hasSkipped && notice('plain', 'The page has skipped records to keep up. Choose a range to see all of them.');
    const state = [
      isPaused ? badge('plain', 'paused') : badge('good', 'live'),
      button(isPaused ? 'Resume' : 'Pause', toggle),
    ];
    return [
      h('div', { class: 'stack' }, reader?.notices(), skipped),
      card('Newest records', rows.length ? table('Records', RECORD_COLUMNS, rows) : none(), state),
    ];
  }, 500);
}
