// A chart over time: its axes, the values under the pointer, and the selection of a range.
// Positions are percentages, so a chart fits any width without being drawn again.

import { h, svg, update } from '../lib/dom.js';
import { decimal } from '../lib/format.js';
import { timeTicks } from './axes.js';

/** @import {Content} from '../lib/dom.js' */
/** @typedef {(value: number) => number} Scale */

/**
 * @typedef {object} Drawing
 * @property {string} label What a screen reader says.
 * @property {number} from
 * @property {number} to
 * @property {number[]} ticks
 * @property {(value: number) => string} [format]
 * @property {(x: Scale, y: Scale) => Content} marks
 * @property {(ms: number) => Content} readout
 */

export class Chart {
  /** @type {Drawing | undefined} */
  #drawing;
  /** Where a drag has begun, from 0 to 1. @type {number | undefined} */
  #anchor;
  #canvas = svg('svg', { role: 'img' });
  #band = h('div', { class: 'band' });
  #readout = h('div', { class: 'readout' });
  #area = h('div', { class: 'area' }, this.#canvas, this.#band, this.#readout);

  /** @param {'low' | 'medium' | 'high'} height @param {(from: number, to: number) => void} [select] */
  constructor(height, select) {
    this.element = h('div', { class: `chart ${height}`, 'data-own': true }, this.#area);
    this.#area.onpointermove = (event) => this.#point(event);
    this.#area.onpointercancel = () => (this.#anchor = undefined);
    this.#area.onpointerdown = (event) => {
      if (!select || event.button) return;
      this.#area.setPointerCapture(event.pointerId);
      this.#anchor = this.#point(event)[0];
    };
    this.#area.onpointerup = (event) => {
      const [left, right] = this.#point(event);
      this.#anchor = undefined;
      if (right - left > 0.005) select?.(Math.floor(this.#timeAt(left)), Math.ceil(this.#timeAt(right)));
    };
  }

  /** @param {number} share */
  #timeAt(share) {
    const { from = 0, to = 0 } = this.#drawing ?? {};
    return from + share * (to - from);
  }

  /** Returns both ends of the selection. @param {PointerEvent} event */
  #point({ clientX }) {
    const box = this.#area.getBoundingClientRect();
    const share = Math.min(1, Math.max(0, (clientX - box.left) / box.width));
    const [left, right] = [share, this.#anchor ?? share].sort((one, other) => one - other);
    Object.assign(this.#band.style, { left: `${left * 100}%`, width: `${(right - left) * 100}%` });
    Object.assign(
      this.#readout.style,
      share < 0.5 ? { left: `${share * 100}%`, right: '' } : { left: '', right: `${100 - share * 100}%` },
    );
    update(this.#readout, this.#drawing?.readout(this.#timeAt(share)));
    return [left, right];
  }

  /** @param {Drawing} drawing */
  draw(drawing) {
    const { label, from, to, ticks, format = decimal, marks } = (this.#drawing = drawing);
    const x = (/** @type {number} */ ms) => (100 * (ms - from)) / (to - from || 1);
    const y = (/** @type {number} */ value) => 100 - (100 * (value - ticks[0])) / (ticks[ticks.length - 1] - ticks[0]);
    const level = (/** @type {number} */ value) => [
      svg('line', { x2: '100%', y1: `${y(value)}%`, y2: `${y(value)}%` }),
      svg('text', { x: -8, y: `${y(value)}%`, dy: 4, 'text-anchor': 'end' }, format(value)),
    ];
    const times = timeTicks(from, to).map(([ms, text]) => svg('text', { x: `${x(ms)}%`, y: '100%', dy: 18 }, text));
    this.element.style.paddingLeft = `${Math.max(5, ...ticks.map((value) => format(value).length)) + 2}ch`;
    this.#canvas.setAttribute('aria-label', label);
    update(this.#canvas, [
      svg('g', {}, ticks.map(level)),
      svg('g', { class: 'times', 'text-anchor': 'middle' }, times),
      svg('svg', { viewBox: '0 0 100 100', preserveAspectRatio: 'none' }, marks(x, y)),
    ]);
    return this.element;
  }
}
