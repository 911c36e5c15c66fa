// Draws series of values as lines.

import { h, svg } from '../lib/dom.js';
import { decimal, time } from '../lib/format.js';
import { valueTicks } from './axes.js';

/** @import {Drawing, Scale} from './chart.js' */
/** @typedef {{ms: number, mean: number, lowest: number, highest: number}} Point */
/** The points are in the order of their times, and the area between their extremes is shaded.
 * @typedef {{name: string, colour: number, points: Point[]}} Series */

const COLOURS = 8;

/** @param {{name: string, colour: number}} series */
export const legend = ({ name, colour }) => h('span', { class: `legend colour-${colour % COLOURS}` }, name);

/** Splits a line where records have paused for much longer than usual. @param {Point[]} points */
function stretches(points) {
  const pauses = points.map((point, place) => point.ms - (points[place - 1]?.ms ?? -Infinity));
  const usual = [...pauses].sort((one, other) => one - other)[points.length >> 1];
  const starts = pauses.flatMap((pause, place) => (pause >= 10 * usual ? [place] : []));
  return starts.map((start, place) => points.slice(start, starts[place + 1]));
}

/** @param {Series} series @param {Scale} x @param {Scale} y */
function line({ colour, points }, x, y) {
  const along = (/** @type {Point[]} */ all, /** @type {keyof Point} */ part) =>
    all.map((one) => `${x(one.ms).toFixed(2)} ${y(one[part]).toFixed(2)}`);
  const paths = stretches(points).map((all) => [
    svg('path', { class: 'spread', d: `M${along(all, 'highest')} ${along(all, 'lowest').reverse()}z` }),
    svg('path', { class: all.length > 1 ? 'line' : 'line dot', d: `M${along(all, 'mean')}h0` }),
  ]);
  return svg('g', { class: `colour-${colour % COLOURS}` }, paths);
}

/** @param {Pick<Drawing, 'label' | 'from' | 'to' | 'format'>} frame @param {Series[]} series @returns {Drawing} */
export function lines(frame, series) {
  const points = series.flatMap((one) => one.points);
  const [lowest, highest] = [
    Math.min(...points.map((one) => one.lowest)),
    Math.max(...points.map((one) => one.highest)),
  ];
  const valueNear = (/** @type {Series} */ one, /** @type {number} */ ms) => {
    const distance = (/** @type {Point} */ point) => Math.abs(point.ms - ms);
    const [nearest] = one.points
      .filter((point) => distance(point) < (frame.to - frame.from) / 30)
      .sort((a, b) => distance(a) - distance(b));
    return nearest ? [h('div', {}, legend(one), h('b', {}, (frame.format ?? decimal)(nearest.mean)))] : [];
  };
  return {
    ...frame,
    ticks: points.length ? valueTicks(lowest, highest, 5) : [0, 1],
    marks: (x, y) => series.map((one) => line(one, x, y)),
    readout: (ms) => [time(ms).slice(0, -4), series.flatMap((one) => valueNear(one, ms)).slice(0, 10)],
  };
}
