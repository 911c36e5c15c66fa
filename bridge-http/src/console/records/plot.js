// Plots a numeric field over time. The bridge reads the records, and returns sums for each part of the range.

import { Chart } from '../charts/chart.js';
import { legend, lines } from '../charts/lines.js';
import { h, update } from '../lib/dom.js';
import { count, counted, decimal, duration } from '../lib/format.js';
import { table } from '../lib/table.js';
import { empty, field, notice } from '../lib/widgets.js';
import { sampleFields } from './fields.js';
import { controls, countRecords, rangeText, selectRange } from './range.js';
import { recordsPath } from './reader.js';
import { Sums } from './sums.js';
import { condition } from './words.js';

/** @import {View} from '../lib/view.js' */

/** @type {import('../lib/table.js').Column<ReturnType<Sums['series']>[number]>[]} */
const COLUMNS = [
  { title: 'Series', cell: legend },
  { title: 'Records', kind: 'number', cell: ({ total }) => count(total.count) },
  { title: 'Lowest', kind: 'number', cell: ({ total }) => decimal(total.lowest) },
  { title: 'Mean', kind: 'number', cell: ({ total }) => decimal(total.sum / total.count) },
  { title: 'Highest', kind: 'number', cell: ({ total }) => decimal(total.highest) },
];

/** @param {Chart} chart @param {Sums} sums @param {string} name @param {import('./sums.js').Part} part */
function drawing(chart, sums, name, part) {
  const [from, to, step] = [part.from, part.to, part.step].map(Number);
  const [series, label] = [sums.series(from, step), `${name} ${rangeText(from, to)}`];
  const progress = h('small', { class: 'loading' }, `${count(part.offsets_left)} offsets are still to be read.`);
  const state = part.next_cursor
    ? progress
    : h('small', {}, `Each point is the mean of ${duration(step)}. Drag to zoom.`);
  const none =
    !part.next_cursor &&
    empty('No record in this range has such a number.', 'Check the field and the filter, or choose a longer range.');
  return [
    h('header', {}, h('h2', {}, label), state),
    series.length ? [chart.draw(lines({ label, from, to }, series)), table('Series', COLUMNS, series)] : none,
    sums.withoutNumber > 0 && notice('plain', `The field is not a number in ${counted(sums.withoutNumber, 'record')}.`),
    sums.inOtherSeries > 0 &&
      notice(
        'warning',
        `The plot has too many series, and leaves out ${counted(sums.inOtherSeries, 'record')}. Use a filter.`,
      ),
    sums.missed > 0 &&
      notice('warning', `The range lacks ${counted(sums.missed, 'offset')} that the topic has lost or never got.`),
  ];
}

/** @param {View} view */
export function plotTab(view) {
  const [{ params }, chart] = [view, new Chart('high', selectRange(view))];
  const [numbers, names] = [h('datalist', { id: 'numbers' }), h('datalist', { id: 'names' })];
  const fields = [
    field('Field', 'field', {
      id: 'field',
      class: 'code',
      list: 'numbers',
      value: params.field,
      placeholder: 'value.t',
    }),
    field('One line for each', 'by', { id: 'by', class: 'code', list: 'names', value: params.by, placeholder: 'key' }),
  ];

  const suggest = async () => {
    const found = await sampleFields(view.name);
    update(
      numbers,
      found.numbers.map((value) => h('option', { value })),
    );
    update(
      names,
      ['key', 'partition', ...found.texts].map((value) => h('option', { value })),
    );
    if (params.field || !found.numbers.length || !view.isOpen) return;
    view.remember({ field: found.numbers[0] });
    fields[0].querySelector('input')?.setAttribute('value', found.numbers[0]);
  };

  const region = view.region(
    async (show) => {
      if (!numbers.childElementCount) await suggest();
      if (!params.field)
        return empty(
          'The newest records have no numbers.',
          'Type a field such as `value.t`, or `CAST(value.t AS DOUBLE)` for a number in text.',
        );
      const [{ from, to }, sums] = [await countRecords(view, 1), new Sums()];
      const select = `${params.field} AS number${params.by ? `, ${params.by} AS series` : ''}`;
      const query = { from: `@${from}`, to: `@${to}`, buckets: 240, select, where: condition(params) };
      for (let cursor, isFirst = !chart.element.isConnected; ;) {
        /** @type {import('./sums.js').Part} */
        const part = await view.request(`${recordsPath(view.name)}:plot`, { query, json: { cursor } });
        sums.add(part);
        cursor = part.next_cursor;
        if (!cursor) return drawing(chart, sums, params.field, part);
        if (isFirst) show(drawing(chart, sums, params.field, part));
      }
    },
    params.to ? Infinity : 3000,
    'card',
  );

  return [controls(view, { verb: 'Plot', fields: [...fields, numbers, names] }), region];
}
