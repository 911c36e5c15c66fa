// Turns numbers and times into text. All times are UTC, as in the filter language.

/** @typedef {import('./json.js').Int | bigint | null | undefined} Amount */

export const UNKNOWN = '–';

const WHOLE = new Intl.NumberFormat('en');
const SHORT = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const DECIMAL = new Intl.NumberFormat('en', { maximumSignificantDigits: 5 });

/** @param {Amount} amount */
export const count = (amount) => (amount === null || amount === undefined ? UNKNOWN : WHOLE.format(BigInt(amount)));

/** @param {Amount} amount @param {string} noun */
export const counted = (amount, noun) => `${count(amount)} ${noun}${Number(amount) === 1 ? '' : 's'}`;

/** @param {Amount[]} amounts */
export const sum = (amounts) =>
  amounts.reduce((/** @type {bigint} */ total, amount) => total + BigInt(amount ?? 0), 0n);

/** Shows a measured value. An exponent makes clear that a very large one is not exact. @param {number} value */
export function decimal(value) {
  const size = Math.abs(value);
  if (size >= 1e15 || (size && size < 1e-5)) return value.toExponential(3);
  return (size >= 1000 ? WHOLE : DECIMAL).format(value);
}

/** @param {Amount} amount */
export function bytes(amount) {
  if (amount === null || amount === undefined) return UNKNOWN;
  const power = Math.floor(Math.log10(Math.max(1, Number(amount))) / 3);
  return `${SHORT.format(Number(amount) / 1000 ** power)} ${['B', 'kB', 'MB', 'GB', 'TB', 'PB', 'EB'][power]}`;
}

/**
 * Returns what follows the free space of a disk that fills up.
 * @param {Amount} days
 */
export function fullIn(days) {
  if (days === null || days === undefined) return '';
  return `, full in ${Number(days) ? counted(Number(days), 'day') : 'less than a day'}`;
}

/** @param {import('./json.js').Int} ms */
export const time = (ms) =>
  Number(ms) < 0 ? UNKNOWN : (new Date(Number(ms)).toJSON()?.replace('T', ' ').slice(0, -1) ?? String(ms));

/** @param {number} ms */
export function duration(ms) {
  const units = /** @type {const} */ ([
    [86_400_000, 'd'],
    [3_600_000, 'h'],
    [60_000, 'min'],
    [1000, 's'],
  ]);
  const [size, unit] = units.find(([length]) => Math.abs(ms) >= length) ?? [1, 'ms'];
  return `${Number((ms / size).toFixed(Math.abs(ms) < 10 * size ? 1 : 0))} ${unit}`;
}

/** @param {?number} ms @param {number} now */
export function ago(ms, now) {
  if (ms === null) return 'never';
  return now - ms < 10_000 ? 'just now' : `${duration(now - ms)} ago`;
}

/** Gives a message of the broker a full stop, and a capital letter unless it begins with a setting. @param {string} text */
export const sentence = (text) =>
  text.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase()).replace(/^(.*[^.?])$/, '$1.');
