// The Iceberg tables that the cluster writes.

import { UNKNOWN, ago, bytes, count, duration } from '../lib/format.js';
import { List } from '../lib/table.js';
import { badge, empty, heading, remarks } from '../lib/widgets.js';

/**
 * @typedef {{table: string, from: string, to: string, rows: ?number, files: ?number, bytes: ?number, lag: ?number,
 *   lag_ms: ?number, updated_ms: ?number, problems: string[], notes: string[]}} Table
 */

/** @param {Table} table */
function stateOf({ rows, problems, notes }) {
  const works = rows === null ? badge('warning', 'starting') : badge('good', 'running');
  return [problems.length > 0 ? badge('bad', 'needs attention') : works, remarks(...problems, ...notes)];
}

/** @param {import('../lib/view.js').View} view */
export function tablesPage(view) {
  let now = 0;
  /** @type {List<Table>} */
  const list = new List(view, {
    label: 'Tables',
    columns: [
      { title: 'Table', kind: 'name', cell: ({ table }) => table, order: ({ table }) => table },
      { title: 'Topics and location', kind: 'name wide-only', cell: ({ from, to }) => `${from} → ${to}` },
      { title: 'State', cell: stateOf, order: ({ problems }) => problems.length },
      { title: 'Rows', kind: 'number', cell: ({ rows }) => count(rows), order: ({ rows }) => rows ?? 0 },
      { title: 'Files', kind: 'number wide-only', cell: ({ files }) => count(files) },
      { title: 'Size', kind: 'number wide-only', cell: (one) => (one.bytes === null ? UNKNOWN : bytes(one.bytes)) },
      { title: 'Lag', kind: 'number', cell: ({ lag }) => count(lag), order: ({ lag }) => lag ?? 0 },
      {
        title: 'Delay',
        kind: 'number wide-only',
        cell: ({ lag_ms }) => (lag_ms === null ? UNKNOWN : duration(lag_ms)),
      },
      { title: 'Last change', kind: 'wide-only', cell: ({ updated_ms }) => ago(updated_ms, now) },
    ],
    name: ({ table, from, to }) => `${table} ${from} ${to}`,
    none: () =>
      empty(
        'There are no tables that you may see.',
        'The cluster can keep the history of topics as an Iceberg table for Spark, Trino or DuckDB:',
        "tidemark table create sensors --from '*.sensors' --to s3://lake/sensors",
      ),
  });
  const load = async () => {
    const { tables, now_ms } = await view.request('v1/admin/tables');
    now = now_ms;
    return list.show(tables);
  };
  return [heading('Tables'), view.region(load, 5000)];
}
