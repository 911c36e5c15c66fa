// Posts a record, and downloads many.

import { request, withQuery } from '../lib/api.js';
import { ask, tell } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { contentType } from '../lib/json.js';
import { field, labelled } from '../lib/widgets.js';
import { recordsPath } from './reader.js';
import { condition } from './words.js';

/** @import {View} from '../lib/view.js' */

/** Without an end, a download has all records after the first one of its range, also those with older times. */
const FAR_END = '9999-01-01';

/** Turns lines such as `unit: C` into HTTP headers, whose names have no letter case. @param {string} lines */
function recordHeaders(lines) {
  const [headers, escape] = [new Headers(), (/** @type {string} */ one) => `%${one.charCodeAt(0).toString(16)}`];
  for (const line of lines.split('\n').filter((one) => one.trim())) {
    const [, name, value] = line.trim().match(/^([^:=]+?)\s*[:=]\s*(.*)$/) ?? [];
    if (!name) throw new Error(`Write the header "${line.trim()}" as NAME: VALUE.`);
    const encoded = name.replace(/./gu, (one) => (/[A-Z()]/.test(one) ? escape(one) : encodeURIComponent(one)));
    const [own, text] =
      name.toLowerCase() === 'content-type' ? [name, value] : [`Record-Header-${encoded}`, encodeURIComponent(value)];
    if (headers.has(own)) throw new Error(`The header ${name} appears twice. Give each name once.`);
    headers.set(own, text);
  }
  return headers;
}

/** @param {View} view */
export function postRecord(view) {
  ask(view, {
    title: `Post a record to ${view.name}`,
    verb: 'Post',
    content: [
      field('Key (optional)', 'key'),
      labelled('Value', h('textarea', { name: 'value', class: 'code', rows: 5, placeholder: '{"t":21.5}' })),
    labelled(
        'Headers (optional)',
        h('textarea', { name: 'lines', class: 'code', rows: 2, placeholder: 'unit: C' }),
        'Write one in each line.',
      ),
    ],
    async run({ key, value, lines }) {
      const headers = recordHeaders(lines);
      if (!headers.has('Content-Type')) headers.set('Content-Type', contentType(value));
      if (key) headers.set('Record-Key', encodeURIComponent(key));
      const { partition, offset } = await request(recordsPath(view.name), { method: 'POST', headers, body: value });
      return `The record is at offset ${offset} of partition ${partition}.`;
    },
  });
}

/** @param {View} view */
export function offerDownloads({ name, params }) {
  const [{ from }, where] = [params, condition(params)];
  const to = params.to || (from && from !== 'earliest' ? FAR_END : '');
  const file = (/** @type {string} */ format) => {
    const href = withQuery(`${recordsPath(name)}.${format.toLowerCase()}`, { from, to, where });
    return h('a', { class: 'button', href, download: `${name}.${format.toLowerCase()}` }, format);
  };
  const scope = `${from && from !== 'earliest' ? 'the range' : 'the topic'}${where ? ' that match the filter' : ''}`;
  tell(
    `Download ${name}`,
    h('p', {}, `The table has all records of ${scope}.`),
    h('div', { class: 'row' }, ['CSV', 'NDJSON', 'Parquet'].map(file)),
  );
}
