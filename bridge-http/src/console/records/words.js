// Turns plain words into a condition, so that a search, a plot and a download select the same records.

/** @param {string} word */
function anywhere(word) {
  const text = word.toLowerCase().replace(/[%_!]/g, '!$&').replaceAll("'", "''");
  const tests = ['value', 'key', 'headers'].map((part) => `LOWER(PLAIN(${part})) LIKE '%${text}%' ESCAPE '!'`);
  return `(${tests.join(' OR ')})`;
}

/** A record must match the filter and have each word, in any letter case. @param {{where?: string, words?: string}} params */
export function condition({ where, words = '' }) {
  const tests = [...words.matchAll(/"([^"]+)"(?!\S)|\S+/g)].map(([whole, phrase]) => anywhere(phrase ?? whole));
  return tests.length ? [...(where?.trim() ? [`(${where})`] : []), ...tests].join(' AND ') : where;
}
