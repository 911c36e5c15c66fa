// Finds the newest records of a topic, however they are spread over its partitions.

import { path, request } from '../lib/api.js';
import { Reader } from './reader.js';

/** @import {StoredRecord} from './reader.js' */

const PAGE_RECORDS = 1000;
const PAGES_MAX = 20;
const TAIL_MAX = 10_000;
/** A URL has no room for a longer list of partitions. */
const LISTED_MAX = 500;

/** @param {StoredRecord} one @param {StoredRecord} other */
const newestFirst = (one, other) =>
  Number(other.timestamp) - Number(one.timestamp) ||
  one.partition - other.partition ||
  Number(other.offset) - Number(one.offset);

/**
 * Reads a little from the end of each partition, and then more of those that may have further records among the newest.
 * Returns the records, newest first, and a reader that continues after them.
 * @param {string} topic @param {number} wanted @param {string} [where]
 */
export async function newest(topic, wanted, where) {
  /** @type {number[]} */
  let open = [...(await request(path`v1/streams/${topic}`)).partitions.keys()];
  /** @type {StoredRecord[]} */
  let rows = [];
  let [tail, pages] = [Math.min(wanted, Math.ceil(PAGE_RECORDS / open.length)), 0];
  const reader = new Reader(topic, { tail }, { where });
  for (let current = reader; ;) {
    /** How many records of each partition this round has read. @type {number[]} */
    const read = [];
    for (; !current.isAtEnd && pages < PAGES_MAX; pages++) {
      const page = await current.next(PAGE_RECORDS);
      for (const { partition } of page) read[partition] = (read[partition] ?? 0) + 1;
      rows = distinct([...rows, ...page])
        .sort(newestFirst)
        .slice(0, wanted);
    }
    // A partition is done once one of its records is too old. It can also lack records, because offsets can be unused.
    const kept = (/** @type {number} */ one) => rows.filter(({ partition }) => partition === one).length;
    open = open.filter((one) => !read[one] || (read[one] < wanted && read[one] <= kept(one)));
    if (!open.length || !current.isAtEnd || tail >= TAIL_MAX) return { rows, reader, isCut: !current.isAtEnd };
    tail = tail < wanted ? Math.min(wanted, 10 * tail) : 10 * tail;
    current = new Reader(topic, { tail }, { where, partitions: open.length > LISTED_MAX ? null : open.join() });
  }
}

/** Leaves out the records that were read twice. @param {StoredRecord[]} rows */
export const distinct = (rows) => [
  ...new Map(rows.map((row) => [`${row.partition} ${row.offset} ${row.timestamp} ${row.value}`, row])).values(),
];
