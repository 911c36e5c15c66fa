// Reads and lays out JSON without rounding its numbers.

import { h } from './dom.js';

/** An integer. It is a string if a double cannot hold it. @typedef {number | string} Int */

const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|[\w.+-]+|\[\s*\]|\{\s*\}|\S/g;
/** A longer text would take too many elements. */
const COLOURED_MAX = 100_000;

/** @param {string} text @returns {any} */
export function parse(text) {
  const exact = (/** @type {string} */ token) =>
    /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${token}"` : token;
  return JSON.parse(/\d{16}/.test(text) ? text.replace(TOKENS, exact) : text);
}

/** @param {string} text */
export function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Indents and colours JSON token by token, and returns other text as it is. @param {string} text */
export function laidOut(text) {
  if (text.length > COLOURED_MAX || !isJson(text)) return text;
  let depth = 0;
  const lineBreak = (/** @type {number} */ change) => `\n${'  '.repeat(Math.min((depth += change), 30))}`;
  return (text.match(TOKENS) ?? []).map((token, place, all) => {
    if (token === '{' || token === '[') return token + lineBreak(1);
    if (token === '}' || token === ']') return lineBreak(-1) + token;
    if (token === ',') return token + lineBreak(0);
    if (token === ':') return ': ';
    return all[place + 1] === ':' ? token : h('span', { class: token[0] === '"' ? 'string' : 'literal' }, token);
  });
}

/** @param {string} text */
export const contentType = (text) => (isJson(text) ? 'application/json' : 'text/plain; charset=utf-8');
