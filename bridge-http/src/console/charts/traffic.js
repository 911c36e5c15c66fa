// Turns the brokers' counters into rates. The broker keeps no history, so the chart begins when the page is opened.

import { bytes } from '../lib/format.js';
import { lines } from './lines.js';

/** @import {Int} from '../lib/json.js' */
/** @typedef {{records_in: Int, bytes_in: Int, bytes_out: Int}} Counters */
/** @typedef {{broker: number, traffic: ?Counters}[]} Brokers */

const KEPT_MS = 600_000;
export const DIRECTIONS = /** @type {const} */ ([
  { name: 'Written', colour: 0, counter: 'bytes_in' },
  { name: 'Read', colour: 1, counter: 'bytes_out' },
]);

/** @type {Record<keyof Counters | 'ms', number>[]} */
let rates = [];
/** @type {{ms: number, brokers: Brokers} | undefined} */
let previous;

/** @param {number} perSecond */
export const byteRate = (perSecond) => `${bytes(perSecond)}/s`;

/** Returns the rates per second since the last call. @param {Brokers} brokers */
export function measure(brokers) {
  const [before, ms] = [previous, Date.now()];
  previous = { ms, brokers };
  if (!before || ms <= before.ms || ms - before.ms > 60_000) return undefined;
  const rate = (/** @type {keyof Counters} */ name) => {
    let grown = 0;
    for (const { broker, traffic } of brokers) {
      const old = before.brokers.find((one) => one.broker === broker)?.traffic;
      // A restart resets the counters.
      if (traffic && old) grown += Math.max(0, Number(BigInt(traffic[name]) - BigInt(old[name])));
    }
    return (1000 * grown) / (ms - before.ms);
  };
  rates = rates.filter((one) => one.ms > ms - KEPT_MS);
  rates.push({ ms, records_in: rate('records_in'), bytes_in: rate('bytes_in'), bytes_out: rate('bytes_out') });
  return rates.at(-1);
}

export function traffic() {
  const from = rates[0]?.ms ?? Date.now();
  const series = DIRECTIONS.map(({ counter, ...rest }) => ({
    ...rest,
    points: rates.map((one) => ({ ms: one.ms, mean: one[counter], lowest: 0, highest: one[counter] })),
  }));
  return lines(
    {
      label: 'The bytes that are written and read each second',
      from,
      to: Math.max(Date.now(), from + 30_000),
      format: byteRate,
    },
    series,
  );
}
