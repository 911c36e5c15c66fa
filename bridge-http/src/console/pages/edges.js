// The edges of a core, and an edge's own link.

import { currentHealth, toneOf } from '../charts/sites.js';
import { path, request } from '../lib/api.js';
import { ask, copyable, tell } from '../lib/dialog.js';
import { h, update } from '../lib/dom.js';
import { UNKNOWN, ago, bytes, count, duration, fullIn, sentence, time } from '../lib/format.js';
import { List } from '../lib/table.js';
import { href } from '../lib/view.js';
import {
  action,
  badge,
  button,
  card,
  checkbox,
  choice,
  empty,
  field,
  figures,
  heading,
  link,
  notice,
} from '../lib/widgets.js';

/** @import {Edge, Health} from '../charts/sites.js' */
/** @import {View} from '../lib/view.js' */
/** @typedef {{name: string, connected_to: ?string, health: Health}} Uplink */
/**
 * @typedef {{labels: Record<string, string>, is_online: boolean, state: keyof typeof SETTINGS_TONES, failures: string[],
 *   notes: string[]}} Settings
 * @typedef {{is_core: boolean, now_ms: number, edges: Edge[], sites: Record<string, Settings>, uplink: ?Uplink,
 *   concerns: string[]}} Sites
 * @typedef {Edge & {settings: Settings, labels: string[]}} Row
 */

const SETTINGS_TONES = /** @type {const} */ ({
  none: 'plain',
  applied: 'good',
  pending: 'warning',
  failed: 'bad',
  unmanaged: 'plain',
});
const STATES = ['online', 'offline', 'invited', 'expired', 'revoked', 'applied', 'pending', 'failed', 'unmanaged'];
/** @type {Settings} */
const NO_SETTINGS = { labels: {}, is_online: false, state: 'none', failures: [], notes: [] };

/** The core knows only the labels and the settings of a site below a regional one. @param {Sites} all @returns {Row[]} */
function rowsOf({ edges, sites }) {
  const [known, unknown] = [
    new Map(Object.entries(sites)),
    { last_seen_ms: null, version: null, clock_skew_ms: null, health: null },
  ];
  /** @type {Edge[]} */
  const below = [...known]
    .filter(([name]) => name.includes('/'))
    .map(([name, { is_online, failures }]) => ({
      ...unknown,
      name,
      state: is_online ? 'online' : 'offline',
      warnings: failures,
    }));
  return [...edges, ...below].map((edge) => {
    const settings = known.get(edge.name) ?? NO_SETTINGS;
    return { ...edge, settings, labels: Object.entries(settings.labels).map((label) => label.join('=')) };
  });
}

/** @param {View} view @param {string} title @param {string} name @param {string[]} values */
function filter(view, title, name, values) {
  const chosen = view.params[name] ?? '';
  const onchange = (/** @type {Event} */ { target }) =>
    view.go({ [name]: /** @type {HTMLSelectElement} */ (target).value, page: '' });
  return choice(
    title,
    { id: name, onchange },
    [...new Set(['', ...values, chosen])].map((value) => [value, value || 'Any']),
    chosen,
  );
}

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
      field(
        'Labels (optional)',
        'labels',
        { placeholder: 'kind=bakery, country=de' },
        'Settings from the core select sites by their labels.',
      ),
      checkbox('New hardware replaces the edge with this name, which is then locked out', { name: 'replace' }),
    ],
    async run({ edge, replace, labels }) {
      const pairs = (labels.match(/[^\s,]+/g) ?? []).map((label) => label.split('='));
      const { token, expires_ms } = await request(path`v1/admin/edges/${edge}/invite`, {
        json: {
          replace: Boolean(replace),
          labels: Object.fromEntries(pairs.map(([key, ...rest]) => [key, rest.join('=')])),
        },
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

/** @param {Row} edge */
const nameCell = ({ name, warnings, health, settings, labels }) => [
  link(href('topics', '', { q: `${name.replaceAll('/', '.')}.` }), name),
  labels.length > 0 && h('div', {}, h('small', {}, labels.join(', '))),
  settings.notes.map((note) => notice('plain', sentence(note))),
  [...warnings, ...(health?.problems ?? [])].map((problem) => notice('warning', sentence(problem))),
];

/** @param {View} view */
export function edgesPage(view) {
  let now = 0;
  const lag = (/** @type {'lag_up' | 'lag_down'} */ way) => ({
    cell: (/** @type {Edge} */ edge) => count(currentHealth(edge)?.[way]),
    order: (/** @type {Edge} */ edge) => Number(currentHealth(edge)?.[way] ?? -1),
  });
  const [{ state, label }, filters] = [view.params, h('div', { class: 'row' })];
  const matches = (/** @type {Row} */ row) =>
    (!state || row.state === state || row.settings.state === state) && (!label || row.labels.includes(label));
  /** @type {List<Row>} */
  const list = new List(view, {
    label: 'Edges',
    columns: [
      { title: 'Name', kind: 'name', cell: nameCell, order: ({ name }) => name },
      { title: 'State', cell: (edge) => badge(toneOf(edge), edge.state), order: ({ state }) => state },
      {
        title: 'Settings',
        cell: ({ settings }) => settings.state !== 'none' && badge(SETTINGS_TONES[settings.state], settings.state),
        order: ({ settings }) => settings.state,
      },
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
        cell: ({ health }) => `${bytes(health?.free_bytes)}${fullIn(health?.disk_full_in_days)}`,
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
        cell: ({ name, state }) =>
          state !== 'revoked' && !name.includes('/') && action('Revoke', name, () => revoke(view, name)),
      },
    ],
    name: ({ name, labels }) => [name, ...labels].join(' '),
    tools: filters,
    none: () =>
      state || label
        ? empty('Nothing matches.', 'Choose another state or label.')
        : empty('There are no edges yet.', 'Press "Invite an edge" to get a token for the first site.'),
  });
  const inviting = Object.assign(
    button('Invite an edge', () => invite(view), 'primary'),
    { hidden: true },
  );
  const region = view.region(async () => {
    /** @type {Sites} */
    const all = await view.request('v1/admin/edges');
    const [{ is_core, now_ms, uplink }, rows] = [all, rowsOf(all)];
    update(filters, [
      filter(view, 'State', 'state', STATES),
      filter(view, 'Label', 'label', rows.flatMap((row) => row.labels).sort()),
    ]);
    [now, inviting.hidden] = [now_ms, !is_core];
    const command = 'tidemark server --edge-listen 0.0.0.0:7443 --edge-advertise HOST:7443';
    const closed =
      !uplink &&
      h(
        'div',
        { class: 'card' },
        empty('This cluster accepts no edges.', 'To make it a core, open a port for them:', command),
      );
    return [uplink && uplinkCard(uplink), is_core ? list.show(rows.filter(matches)) : closed];
  });
  return [heading('Edges', inviting), region];
}
