// Adds up the parts in which a plot arrives.

/**
 * One response. A point has its bucket, and the count, the sum, the lowest and the highest of its values.
 * @typedef {{from: number, to: number, step: number, series: {name: ?string, points: number[][]}[], next_cursor: ?string,
 *   offsets_left: number, without_number: number, in_other_series: number, missed_offsets: number}} Part
 */
/** @typedef {{count: number, sum: number, lowest: number, highest: number}} Bucket */

const SERIES_MAX = 100;

/** @param {Bucket} one @param {Bucket} other @returns {Bucket} */
const joined = (one, other) => ({
  count: one.count + other.count,
  sum: one.sum + other.sum,
  lowest: Math.min(one.lowest, other.lowest),
  highest: Math.max(one.highest, other.highest),
});

export class Sums {
  /** The arrays have holes. @type {Map<?string, Bucket[]>} */
  #buckets = new Map();
  withoutNumber = 0;
  inOtherSeries = 0;
  missed = 0;

  /** @param {Part} part */
  add(part) {
    this.withoutNumber += part.without_number;
    this.inOtherSeries += part.in_other_series;
    this.missed += Number(part.missed_offsets);
    for (const { name, points } of part.series) {
      if (!this.#buckets.has(name) && this.#buckets.size < SERIES_MAX) this.#buckets.set(name, []);
      const known = this.#buckets.get(name);
      for (const [place, count, sum, lowest, highest] of points) {
        const bucket = { count, sum, lowest, highest };
        if (known) known[place] = known[place] ? joined(known[place], bucket) : bucket;
        else this.inOtherSeries += count;
      }
    }
  }

  /** @param {number} from @param {number} step */
  series(from, step) {
    const sorted = [...this.#buckets].sort(([one], [other]) =>
      String(one).localeCompare(String(other), 'en', { numeric: true }),
    );
    return sorted.map(([name, buckets], colour) => ({
      name: name ?? '(no key)',
      colour,
      total: buckets.reduce(joined),
      points: buckets.flatMap((bucket, place) => [
        { ...bucket, ms: from + place * step, mean: bucket.sum / bucket.count },
      ]),
    }));
  }
}
