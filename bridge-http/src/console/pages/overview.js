// What needs attention, and then the brokers, their throughput and the edges.

import { Chart } from '../charts/chart.js';
import { legend } from '../charts/lines.js';
import { siteMap } from '../charts/sites.js';
import { DIRECTIONS, byteRate, measure, traffic } from '../charts/traffic.js';
import { nullFor } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { UNKNOWN, bytes, count, counted, decimal, fullIn, sentence, sum } from '../lib/format.js';
import { table } from '../lib/table.js';
import { href } from '../lib/view.js';
import { badge, card, empty, figures, heading, link, notice } from '../lib/widgets.js';
import { uplinkCard } from './edges.js';

/** @typedef {{log_bytes: number, free_bytes: number, total_bytes: number, full_in_days: ?number}} Disk */
/**
 * @typedef {{broker: number, address: string, rack: ?string, state: string, metadata: ?string, leads: number, holds: number,
 *   drained: boolean, version: ?string, disk: ?Disk, traffic: ?import('../charts/traffic.js').Counters}} Broker
 */
/** @typedef {{urgent: boolean, message: string}} Concern */
/** @typedef {{cluster_id: string, concerns: Concern[], brokers: Broker[], partitions: number, moving: number}} Cluster */

const CONCERNS_MAX = 8;

/** @param {Broker} broker */
const isUp = ({ state }) => state === 'up';

/** @param {Broker} broker */
function diskCell({ disk }) {
  if (!disk) return UNKNOWN;
  const used = h('meter', {
    value: 1 - disk.free_bytes / disk.total_bytes,
    low: 0.85,
    high: 0.95,
    optimum: 0,
    'aria-label': 'Used',
  });
  return [used, `${bytes(disk.free_bytes)} free${fullIn(disk.full_in_days)}`];
}

/** @type {import('../lib/table.js').Column<Broker>[]} */
const BROKERS = [
  { title: 'Broker', cell: ({ broker }) => broker },
  {
    title: 'State',
    cell: (one) => [badge(isUp(one) ? 'good' : 'bad', one.state), one.drained && badge('plain', 'drained')],
  },
  { title: 'Address', kind: 'wide-only', cell: ({ address, rack }) => [address, rack && ` (${rack})`] },
  { title: 'Role', kind: 'wide-only', cell: ({ metadata }) => metadata ?? UNKNOWN },
  { title: 'Version', kind: 'wide-only', cell: ({ version }) => version ?? UNKNOWN },
  { title: 'Leaders', kind: 'number wide-only', cell: ({ leads }) => count(leads) },
  { title: 'Replicas', kind: 'number wide-only', cell: ({ holds }) => count(holds) },
  { title: 'Stored', kind: 'number', cell: ({ disk }) => bytes(disk?.log_bytes) },
  { title: 'Disk', kind: 'number', cell: diskCell },
];

/** @param {Concern[]} concerns @param {number} moving */
function attention(concerns, moving) {
  const shown = concerns
    .slice(0, CONCERNS_MAX)
    .map(({ urgent, message }) => notice(urgent ? 'bad' : 'warning', sentence(message)));
  return h(
    'section',
    { class: 'stack tight', 'aria-label': 'What needs attention' },
    shown.length ? shown : notice('good', 'Nothing needs attention.'),
    concerns.length > CONCERNS_MAX &&
      notice('plain', `\`tidemark cluster status --check\` lists all ${concerns.length}.`),
    moving > 0 && notice('plain', `The cluster is moving ${counted(moving, 'partition')}.`),
  );
}

/** @param {Cluster} cluster */
function totals({ brokers, partitions }) {
  const rates = measure(brokers);
  return figures([
    ['Brokers up', `${brokers.filter(isUp).length} of ${brokers.length}`],
    ['Partitions', count(partitions)],
    ['Stored', bytes(sum(brokers.map(({ disk }) => disk?.log_bytes)))],
    ['Records written', rates ? `${decimal(Number(rates.records_in.toPrecision(3)))}/s` : UNKNOWN],
    ['Bytes written', rates ? byteRate(rates.bytes_in) : UNKNOWN],
    ['Bytes read', rates ? byteRate(rates.bytes_out) : UNKNOWN],
  ]);
}

/** @param {import('../lib/view.js').View} view */
export function overviewPage(view) {
  const chart = new Chart('medium');
  const throughput = card('Throughput', chart.element, DIRECTIONS.map(legend));
  throughput.dataset.own = '';
  let isDenied = false;

  const load = async () => {
    /** @type {?Cluster} */
    const cluster = isDenied ? null : await view.request('v1/admin/cluster').catch(nullFor(403));
    if (!cluster) {
      isDenied = true;
      return h(
        'div',
        { class: 'card' },
        empty('The overview needs the permission Describe on the cluster.', 'The other pages show what you may use.'),
      );
    }
    /** @type {import('./edges.js').Sites} */
    const sites = await view
      .request('v1/admin/edges')
      .catch((error) => ({ edges: [], concerns: [`The edges cannot be checked. ${error.message}`] }));
    const edges = sites.edges.filter(({ state }) => state !== 'revoked');
    const map = edges.length > 0 && card('Edges', siteMap(edges, sites.now_ms), link(href('edges'), 'All edges'));
    const further = sites.concerns.filter((concern) => cluster.concerns.every(({ message }) => message !== concern));
    const numbers = totals(cluster);
    chart.draw(traffic());
    return [
      attention([...cluster.concerns, ...further.map((message) => ({ urgent: false, message }))], cluster.moving),
      numbers,
      card('Brokers', table('Brokers', BROKERS, cluster.brokers), `Cluster ${cluster.cluster_id}`),
      throughput,
      sites.uplink && uplinkCard(sites.uplink),
      map,
    ];
  };
  return [heading('Overview'), view.region(load, 2000)];
}
