// The controls that choose records: a filter, a range of time, and the timeline.

import { Chart } from '../charts/chart.js';
import { valueTicks } from '../charts/axes.js';
import { isTemporary } from '../lib/api.js';
import { ask } from '../lib/dialog.js';
import { h, svg } from '../lib/dom.js';
import { counted, duration, sum, time } from '../lib/format.js';
import { button, choice, field, form } from '../lib/widgets.js';
import { recordsPath } from './reader.js';

/** @import {View} from '../lib/view.js' */

const RANGES = [
  ['earliest', 'All records'],
  ['-5m', 'Last 5 minutes'],
  ['-1h', 'Last hour'],
  ['-1d', 'Last day'],
  ['-7d', 'Last 7 days'],
  ['-30d', 'Last 30 days'],
];

/** Returns the time of a position such as `@1732356000000`. @param {string} [position] */
export const msOf = (position) => (position && /^@\d+$/.test(position) ? Number(position.slice(1)) : undefined);

/** @param {View} view @returns {(from: number, to: number) => void} */
export const selectRange = (view) => (from, to) => view.go({ from: `@${from}`, to: `@${to}` });

/** @param {View} view @param {number} buckets @returns {Promise<{from: number, to: number, step: number, counts: number[], exact: boolean, time?: string}>} */
export function countRecords(view, buckets) {
  const { from, to } = view.params;
  return view.request(`${recordsPath(view.name)}:count`, {
    query: { from: from === 'earliest' ? '' : from, to, buckets },
  });
}

/** This is the keyboard's way to do what a drag across the timeline does. @param {View} view */
function askForRange(view) {
  const input = (/** @type {string} */ label, /** @type {string} */ name, /** @type {number} */ usual) =>
    field(label, name, {
      type: 'datetime-local',
      step: 1,
      required: true,
      value: time(msOf(view.params[name]) ?? usual).slice(0, -4),
    });
  ask(view, {
    title: 'Choose a range',
    verb: 'Show',
    content: [input('From (UTC)', 'from', Date.now() - 3_600_000), input('To (UTC)', 'to', Date.now())],
    async run(values) {
      const [from, to] = [values.from, values.to].map((text) => Date.parse(`${text}Z`));
      if (!(from < to)) throw new Error('The end must be later than the start.');
      return () => selectRange(view)(from, to);
    },
  });
}

/** @param {View} view @param {{verb: string, fields?: Node[], offersLive?: boolean}} options */
export function controls(view, { verb, fields, offersLive }) {
  const { from = offersLive ? '' : 'earliest', to, where, words } = view.params;
  const ranges = offersLive ? [['', 'Live'], ...RANGES] : [...RANGES];
  if (!ranges.some(([value]) => value === from)) ranges.push([from, 'Selected range']);
  const onchange = () =>
    view.go({ .../** @type {Record<string, string>} */ (Object.fromEntries(new FormData(element))), to: '' });
  const element = form(
    { class: 'controls', role: 'search' },
    (values) => view.go({ ...values, from: values.from || 'earliest', to }),
    fields,
    field('Words', 'words', { id: 'words', value: words, placeholder: 'door open' }),
field('Filter', 'where', {
      id: 'where',
      class: 'code long',
      value: where,
      placeholder: "value.t > 30 AND key LIKE 'oven-%'",
    }),
    choice('Range', { id: 'range', name: 'from', onchange }, ranges, from),
    button('Dates…', () => askForRange(view)),
    h('button', { id: 'search', class: 'primary' }, verb),
  );
  return element;
}

/** @param {number} from @param {number} to */
export const rangeText = (from, to) => `from ${time(from).split('.')[0]} to ${time(to).split('.')[0]} UTC`;

/** @param {View} view */
export function timeline(view) {
  const chart = new Chart('low', selectRange(view));
  const load = async () => {
    // The list of records says why a topic cannot be read.
    const counting = countRecords(view, 80).catch((error) => (isTemporary(error) ? Promise.reject(error) : null));
    const { counts = [], exact, time: field, ...range } = { ...(await counting) };
    const [from, to, step] = [range.from, range.to, range.step].map(Number);
    if (!sum(counts)) return null;
    const label = `${exact ? '' : 'About '}${counted(sum(counts), 'record')} ${rangeText(from, to)}${field ? `, by ${field}` : ''}${view.params.where || view.params.words ? ', before the filter' : ''}`;
    // A single record must not fill the whole width.
    const places = Math.max(40, counts.length);
    const bars = chart.draw({
      label,
      from,
      to: from + step * places,
      ticks: valueTicks(0, Math.max(3, ...counts), 3),
      marks: (x, y) =>
        counts.map((amount, place) => {
          const height = amount && Math.max(2, 100 - y(amount));
          return svg('rect', { x: x(from + place * step), width: 85 / places, y: 100 - height, height });
        }),
      readout: (ms) => [
        time(ms - ((ms - from) % step)),
        h('b', {}, counted(counts[Math.floor((ms - from) / step)] ?? 0, 'record')),
      ],
    });
    return [
      h('header', {}, h('h2', {}, label), h('small', {}, `Each bar is ${duration(step)}. Drag to select a range.`)),
      bars,
    ];
  };
  return view.region(load, view.params.to ? Infinity : 5000, 'card');
}
