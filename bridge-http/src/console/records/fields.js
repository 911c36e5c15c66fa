// Finds the fields of a topic's newest records, so that the plot can offer them.

import { isJson } from '../lib/json.js';
import { newest } from './newest.js';

const FIELDS_MAX = 100;
const DEPTH_MAX = 8;

/** Spells a name as the filter language needs it. @param {string} name */
const quoted = (name) => (/^[a-z_]\w*$/i.test(name) ? name : `"${name.replaceAll('"', '""')}"`);

/** @param {string} topic */
export async function sampleFields(topic) {
  /** @type {Set<string>[]} */
  const [numbers, texts] = [new Set(), new Set()];
  /** @param {string} path @param {unknown} value @param {number} depth */
  const visit = (path, value, depth) => {
    if (depth > DEPTH_MAX || numbers.size + texts.size >= FIELDS_MAX) return;
    if (typeof value === 'number') numbers.add(path);
    else if (typeof value === 'string') texts.add(path);
    else if (Array.isArray(value))
      value.slice(0, 3).forEach((item, place) => visit(`${path}[${place}]`, item, depth + 1));
    else for (const [name, item] of Object.entries(value ?? {})) visit(`${path}.${quoted(name)}`, item, depth + 1);
  };
  for (const { value, value_encoding } of (await newest(topic, 200)).rows.reverse()) {
    if (value && value_encoding === 'text' && isJson(value)) visit('value', JSON.parse(value), 0);
  }
  return { numbers: [...numbers], texts: [...texts] };
}
