// Reads a topic page by page. The cursor travels in the body, because it can be long.

import { path, send } from '../lib/api.js';
import { counted } from '../lib/format.js';
import { parse } from '../lib/json.js';
import { notice } from '../lib/widgets.js';

/** @import {Query} from '../lib/api.js' */
/** @import {Int} from '../lib/json.js' */
/** @typedef {{name: string, value: ?string, value_encoding: ?string}} Header */
/**
 * @typedef {{partition: number, offset: Int, timestamp: Int, key: ?string, key_encoding: ?string, value: ?string,
 *   value_encoding: ?string, headers: Header[]}} StoredRecord
 */

/** @param {string} topic */
export const recordsPath = (topic) => path`v1/streams/${topic}/records`;

export class Reader {
  /** @type {string | undefined} */
  cursor;
  isAtEnd = false;
  /** @type {string[]} */
  #missed = [];
  #unreadable = 0;

  /** @param {string} topic @param {Query} start @param {Query} [selection] */
  constructor(topic, start, selection) {
    this.topic = topic;
    this.start = start;
    this.selection = selection;
  }

  /** @param {number} limit @returns {Promise<StoredRecord[]>} */
  async next(limit) {
    // With format=text, a value arrives as a string, so JavaScript cannot round its numbers.
    const query = {
      format: 'text',
      missed: 'continue',
      isolation: 'read_committed',
      timestamps: 'payload',
      limit,
      ...this.selection,
      ...(this.cursor ? {} : this.start),
    };
    const response = await send(`${recordsPath(this.topic)}:read`, { query, json: { cursor: this.cursor } });
    /** @type {{records: StoredRecord[], next_cursor: string, up_to_date: boolean, missed?: {detail: string}[]}} */
    const page = parse(await response.text());
    [this.cursor, this.isAtEnd] = [page.next_cursor, page.up_to_date];
    this.#missed.push(...(page.missed ?? []).map(({ detail }) => detail));
    this.#unreadable += Number(response.headers.get('Records-Unreadable'));
    return page.records;
  }

  /** Says what the reader could not return. */
  notices() {
    const others = this.#missed.length > 1 && `There are ${this.#missed.length} such gaps.`;
    return [
      this.#missed.length > 0 && notice('warning', `Records are missing: ${this.#missed.at(-1)}.`, others),
      this.#unreadable > 0 &&
        notice(
          'plain',
          `The filter has left out ${counted(this.#unreadable, 'record')} without JSON or with another type.`,
        ),
    ];
  }
}
