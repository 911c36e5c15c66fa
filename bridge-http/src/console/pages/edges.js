// The edges of a core, and an edge's own link.

import { currentHealth, toneOf } from '../charts/sites.js';
import { path, request } from '../lib/api.js';
import { ask, copyable, tell } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { UNKNOWN, ago, bytes, count, duration, sentence, time } from '../lib/format.js';
import { List } from '../lib/table.js';
import { href } from '../lib/view.js';
import { action, badge, button, card, checkbox, empty, field, figures, heading, link, notice } from '../lib/widgets.js';

/** @import {Edge, Health} from '../charts/sites.js' */
/** @import {View} from '../lib/view.js' */
/** @typedef {{name: string, connected_to: ?string, health: Health}} Uplink */
/** @typedef {{is_core: boolean, now_ms: number, edges: Edge[], uplink: ?Uplink, concerns: string[]}} Sites */

/** @param {Uplink} uplink */
export const uplinkCard = ({ name, connected_to, health }) =>
  card(
    `The link of ${name} to its core`,
    figures([
      ['State', connected_to ? badge('good', 'online') : badge('bad', 'offline')],
      ['Waiting to go up', count(health.lag_up)],
      ['Waiting to come down', count(connected_to && health.lag_down)],
      ['Topics', `${count(health.topics_up)} up, ${count(health.topics_down)} down`],
    ]),
    connected_to,
  );

/** @param {View} view */
function invite(view) {
  ask(view, {
    title: 'Invite an edge',
    verb: 'Invite',
    content: [
      field(
        'Name',
        'edge',
        { required: true, placeholder: 'plant-7' },
        "It has small letters, digits and hyphens, and becomes the prefix of the edge's topics.",
      ),
      checkbox('New hardware replaces the edge with this name, which is then locked out', { name: 'replace' }),
    ],
    async run({ edge, replace }) {
      const { token, expires_ms } = await request(path`v1/admin/edges/${edge}/invite`, {
        json: { replace: Boolean(replace) },
      });
      const advice = `Run this at the edge. The token works once, until ${time(expires_ms).slice(0, -7)} UTC, and is not shown again.`;
      return () =>
        tell(`The edge ${edge} is invited`, h('p', {}, advice), copyable(`TIDEMARK_JOIN=${token} tidemark server`));
    },
  });
}

/** @param {View} view @param {string} name */
function revoke(view, name) {
  ask(view, {
    title: `Revoke ${name}?`,
    verb: 'Revoke the edge',
    text: 'Its link closes, and its topics stay. To return, it needs a new token and a restart at its site.',
    destroys: true,
    async run() {
      const { unconfirmed_brokers: late } = await request(path`v1/admin/edges/${name}/revoke`, { method: 'POST' });
      const warning = `These brokers have not confirmed it, and may still serve the edge: ${late.join(', ')}.`;
      return late.length
        ? () => tell(`The edge ${name} is revoked`, notice('warning', warning))
        : `The edge ${name} is revoked.`;
    },
  });
}

/** @param {Edge} edge */
const nameCell = ({ name, warnings, health }) => [
  link(href('topics', '', { q: `${name}.` }), name),
  [...warnings, ...(health?.problems ?? [])].map((problem) => notice('warning', sentence(problem))),
];

/** @param {View} view */
export function edgesPage(view) {
  let now = 0;
  const lag = (/** @type {'lag_up' | 'lag_down'} */ way) => ({
    cell: (/** @type {Edge} */ edge) => count(currentHealth(edge)?.[way]),
    order: (/** @type {Edge} */ edge) => Number(currentHealth(edge)?.[way] ?? -1),
  });
  /** @type {List<Edge>} */
  const list = new List(view, {
    label: 'Edges',
    columns: [
      { title: 'Name', kind: 'name', cell: nameCell, order: ({ name }) => name },
      { title: 'State', cell: (edge) => badge(toneOf(edge), edge.state), order: ({ state }) => state },
      {
        title: 'Last contact',
        kind: 'key',
        cell: ({ last_seen_ms }) => ago(last_seen_ms, now),
        order: ({ last_seen_ms }) => last_seen_ms ?? 0,
      },
      {
        title: 'Version',
        kind: 'wide-only',
        cell: ({ version }) => version ?? UNKNOWN,
        order: ({ version }) => version ?? '',
      },
      { title: 'Lag up', kind: 'number', ...lag('lag_up') },
      { title: 'Lag down', kind: 'number wide-only', ...lag('lag_down') },
      {
        title: 'Free disk',
        kind: 'number wide-only',
        cell: ({ health }) => bytes(health?.free_bytes),
        order: ({ health }) => Number(health?.free_bytes ?? 0),
      },
      {
        title: 'Clock skew',
        kind: 'number wide-only',
        cell: ({ clock_skew_ms }) => (clock_skew_ms === null ? UNKNOWN : duration(clock_skew_ms)),
      },
      {
        title: 'Actions',
        kind: 'actions',
        cell: ({ name, state }) => state !== 'revoked' && action('Revoke', name, () => revoke(view, name)),
      },
    ],
    name: ({ name }) => name,
    none: () => empty('There are no edges yet.', 'Press "Invite an edge" to get a token for the first site.'),
  });
  const inviting = Object.assign(
    button('Invite an edge', () => invite(view), 'primary'),
    { hidden: true },
  );
  const region = view.region(async () => {
    /** @type {Sites} */
    const { is_core, now_ms, edges, uplink } = await view.request('v1/admin/edges');
    [now, inviting.hidden] = [now_ms, !is_core];
    const command = 'tidemark server --edge-listen 0.0.0.0:7443 --edge-advertise HOST:7443';
    const closed =
      !uplink &&
      h(
        'div',
        { class: 'card' },
        empty('This cluster accepts no edges.', 'To make it a core, open a port for them:', command),
      );
    return [uplink && uplinkCard(uplink), is_core ? list.show(edges) : closed];
  });
  return [heading('Edges', inviting), region];
}
