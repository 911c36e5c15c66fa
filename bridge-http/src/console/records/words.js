// Turns plain words into a condition, so that a search, a plot and a download select the same records.

/** Many JSON libraries write `ü` as `\u00fc`. @param {string} text */
const asEscapes = (text) =>
  text.replace(/[\u0080-\uffff]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);

/** @param {string} word */
function anywhere(word) {
  const like = (/** @type {string} */ part, /** @type {string} */ text) =>
    `LOWER(CAST(${part} AS TEXT)) LIKE '%${text.replace(/[%_!]/g, '!$&').replaceAll("'", "''")}%' ESCAPE '!'`;
  const lower = word.toLowerCase();
  const escaped = [lower, word, word.toUpperCase()].map((text) => asEscapes(text).toLowerCase());
  const inValue = [...new Set([lower, ...escaped])].map((text) => like('value', text));
  return `(${[...inValue, like('key', lower), like('headers', lower)].join(' OR ')})`;
}

/** A record must match the filter and have each word, in any letter case. @param {{where?: string, words?: string}} params */
export function condition({ where, words = '' }) {
  const tests = [...words.matchAll(/"([^"]+)"(?!\S)|\S+/g)].map(([whole, phrase]) => anywhere(phrase ?? whole));
  return tests.length ? [...(where?.trim() ? [`(${where})`] : []), ...tests].join(' AND ') : where;
}
