// Posts a record, and downloads many.

import { request, withQuery } from '../lib/api.js';
import { ask, tell } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { contentType } from '../lib/json.js';
import { field, labelled } from '../lib/widgets.js';
import { recordsPath } from './reader.js';

/** @import {View} from '../lib/view.js' */

/** @param {View} view */
export function postRecord(view) {
  ask(view, {
    title: `Post a record to ${view.name}`,
    verb: 'Post',
    content: [
      field('Key (optional)', 'key'),
      labelled('Value', h('textarea', { name: 'value', class: 'code', rows: 5, placeholder: '{"t":21.5}' })),
    ],
    async run({ key, value }) {
      const headers = { 'Content-Type': contentType(value), ...(key && { 'Record-Key': encodeURIComponent(key) }) };
      const { partition, offset } = await request(recordsPath(view.name), { method: 'POST', headers, body: value });
      return `The record is at offset ${offset} of partition ${partition}.`;
    },
  });
}

/** @param {View} view */
export function offerDownloads({ name, params: { from, to, where } }) {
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
