// Shows records as rows, and one record in full.

import { tell } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { time } from '../lib/format.js';
import { laidOut } from '../lib/json.js';
import { table } from '../lib/table.js';
import { hexDump, hexLine, isBinary } from './binary.js';

/** @import {Column} from '../lib/table.js' */
/** @import {Header, StoredRecord} from './reader.js' */

/** @param {?string} text @param {?string} encoding @param {(text: string) => import('../lib/dom.js').Content} show */
function shown(text, encoding, show = String) {
  if (!text) return h('i', {}, text === null ? 'null' : 'empty');
  return isBinary(text, encoding) ? hexLine(text, encoding) : show(text);
}

/** @param {string} text */
const beginning = (text) => (text.length > 300 ? `${text.slice(0, 300)}…` : text);

/** @type {Column<Header>[]} */
const HEADERS = [
  { title: 'Header', kind: 'code', cell: ({ name }) => name },
  { title: 'Value', kind: 'code', cell: ({ value, value_encoding }) => shown(value, value_encoding) },
];

/** @param {string} title @param {?string} text @param {?string} encoding */
const whole = (title, text, encoding) =>
  h('div', {}, h('h3', {}, title), h('pre', {}, shown(text, encoding, laidOut)), text && hexDump(text, encoding));

/** @param {StoredRecord} record */
function open({ partition, offset, timestamp, key, key_encoding, value, value_encoding, headers }) {
  tell(
    `Offset ${offset} of partition ${partition}`,
    h('p', { class: 'muted', tabindex: -1, autofocus: true }, `Its time is ${time(timestamp)} UTC.`),
    whole('Key', key, key_encoding),
    whole('Value', value, value_encoding),
    headers.length > 0 && table('Headers', HEADERS, headers),
  );
}

/** @type {Column<StoredRecord>[]} */
export const RECORD_COLUMNS = [
  {
    title: 'Time (UTC)',
    cell: (record) =>
      h('button', { type: 'button', class: 'quiet opens', onclick: () => open(record) }, time(record.timestamp)),
  },
  { title: 'Partition', kind: 'number wide-only', cell: ({ partition }) => partition },
  { title: 'Offset', kind: 'number wide-only', cell: ({ offset }) => offset },
  { title: 'Key', kind: 'code key', cell: ({ key, key_encoding }) => shown(key, key_encoding, beginning) },
  { title: 'Value', kind: 'code value', cell: ({ value, value_encoding }) => shown(value, value_encoding, beginning) },
];
