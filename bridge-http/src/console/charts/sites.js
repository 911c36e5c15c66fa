// A map of a core and its edges.

import { h, svg } from '../lib/dom.js';
import { ago, count } from '../lib/format.js';
import { href } from '../lib/view.js';
import { badge } from '../lib/widgets.js';

/** @import {Int} from '../lib/json.js' */
/** @typedef {{lag_up: Int, lag_down: Int, topics_up: Int, topics_down: Int, free_bytes: ?Int, disk_full_in_days?: Int, problems: string[]}} Health */
/**
 * @typedef {{name: string, state: 'online' | 'offline' | 'invited' | 'expired' | 'revoked', last_seen_ms: ?number,
 *   version: ?string, clock_skew_ms: ?number, health: ?Health, warnings: string[]}} Edge
 */

const SHOWN_MAX = 10;
/** The edges that need attention come first. */
const TONES = ['bad', 'warning', 'good', 'plain'];

/** @param {Edge} edge @returns {import('../lib/widgets.js').Tone} */
export function toneOf({ state, health, warnings }) {
  if (state === 'online') return warnings.length || health?.problems.length ? 'warning' : 'good';
  return state === 'offline' ? 'bad' : 'plain';
}

/** The lag grows while an edge is offline, so its last report would hide a backlog. @param {Edge} edge */
export const currentHealth = (edge) => (edge.state === 'online' ? edge.health : null);

/** @param {Edge} edge @param {number} now */
function site(edge, now) {
  const health = currentHealth(edge);
  const lag = health ? `${count(health.lag_up)} up, ${count(health.lag_down)} down` : 'unknown';
  const title = h('div', {}, h('strong', {}, edge.name), badge(toneOf(edge), edge.state));
  const facts = [`Lag: ${lag}`, `Last contact: ${ago(edge.last_seen_ms, now)}`].map((text) => h('small', {}, text));
  return h('a', { class: 'site', href: href('edges', '', { q: edge.name }) }, title, facts);
}

/** @param {Edge[]} edges @param {number} now */
export function siteMap(edges, now) {
  const shown = [...edges]
    .sort((one, other) => TONES.indexOf(toneOf(one)) - TONES.indexOf(toneOf(other)))
    .slice(0, SHOWN_MAX);
  const [left, right] = [0, 1].map((side) => {
    const own = shown.filter((_, place) => place % 2 === side);
    const wires = own.map((edge, place) => {
      const y = (100 * (place + 0.5)) / own.length;
      return svg('path', { class: toneOf(edge), d: `M${side * 100} ${y}C50 ${y} 50 50 ${100 - side * 100} 50` });
    });
    const drawing = svg('svg', { viewBox: '0 0 100 100', preserveAspectRatio: 'none', 'aria-hidden': 'true' }, wires);
    return [
      h(
        'div',
        { class: 'sites' },
        own.map((edge) => site(edge, now)),
      ),
      h('div', { class: 'wires wide-only' }, drawing),
    ];
  });
  const online = `${count(edges.filter(({ state }) => state === 'online').length)} of ${count(edges.length)} online`;
  return h(
    'div',
    { class: 'map' },
    left,
    h('div', { class: 'core' }, h('strong', {}, 'Core'), h('small', {}, online)),
    right.reverse(),
  );
}
