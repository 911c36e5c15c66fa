// Shows keys and values that are not text.

import { h } from '../lib/dom.js';
import { counted } from '../lib/format.js';

const DUMPED_MAX = 65_536;
const LINE_BYTES = 16;

/** A small binary number is valid UTF-8, but consists of control characters. @param {string} text @param {?string} encoding */
export const isBinary = (text, encoding) => encoding === 'base64' || /[^\P{Cc}\t\n\r]/u.test(text);

/** @param {string} text @param {?string} encoding */
const bytesOf = (text, encoding) =>
  encoding === 'base64' ? Uint8Array.from(atob(text), (one) => one.charCodeAt(0)) : new TextEncoder().encode(text);

/** @param {Uint8Array} bytes */
const hex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join(' ');

/** Returns what Kafka's serializers of numbers would mean by these bytes. @param {Uint8Array} bytes */
function asNumbers(bytes) {
  const view = new DataView(bytes.buffer);
  if (bytes.length === 2) return `int16 ${view.getInt16(0)}`;
  if (bytes.length !== 4 && bytes.length !== 8) return '';
  const [whole, real] =
    bytes.length === 4
      ? [view.getInt32(0), Number(view.getFloat32(0).toPrecision(7))]
      : [view.getBigInt64(0), view.getFloat64(0)];
  const [bits, isPlausible] = [8 * bytes.length, Math.abs(real) > 1e-9 && Math.abs(real) < 1e15];
  return `${isPlausible ? `float${bits} ${real} or ` : ''}int${bits} ${whole}`;
}

/** Shows the first bytes in one line. @param {string} text @param {?string} encoding */
export function hexLine(text, encoding) {
  const bytes = bytesOf(text.slice(0, 64), encoding);
  const numbers = asNumbers(bytes);
  return [numbers && `${numbers} `, h('i', {}, `hex ${hex(bytes.subarray(0, 32))}${bytes.length > 32 ? '…' : ''}`)];
}

/** Shows the bytes with their positions and their characters. @param {string} text @param {?string} encoding */
export function hexDump(text, encoding) {
  const [bytes, lines] = [bytesOf(text, encoding), /** @type {string[]} */ ([])];
  for (let at = 0; at < Math.min(bytes.length, DUMPED_MAX); at += LINE_BYTES) {
    const line = bytes.subarray(at, at + LINE_BYTES);
    const characters = String.fromCharCode(...line).replace(/[^ -~]/g, '.');
    lines.push(`${at.toString(16).padStart(4, '0')}  ${hex(line).padEnd(3 * LINE_BYTES)} ${characters}`);
  }
  const part = bytes.length > DUMPED_MAX ? 'the first 64 KiB of ' : '';
  return h(
    'details',
    { open: isBinary(text, encoding) },
    h('summary', {}, `Hex view of ${part}${counted(bytes.length, 'byte')}`),
    h('pre', { class: 'hex', tabindex: 0 }, lines.join('\n')),
  );
}
