// The MQTT broker, with tabs for its topics, its clients and its bridges.

import { RequestError } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { UNKNOWN, ago, count, sentence } from '../lib/format.js';
import { List } from '../lib/table.js';
import { badge, empty, heading, notice, prose, tabs } from '../lib/widgets.js';
import { topicTree } from './tree.js';

/** @import {View} from '../lib/view.js' */
/** @import {Content} from '../lib/dom.js' */
/**
 * @typedef {{client: string, user: ?string, bridge: boolean, connected: boolean, since_ms: ?number, address: ?string,
 *   subscriptions: {filter: string}[], subscription_count: number, backlog: number, backlog_is_exact: boolean}} Client
 * @typedef {{bridge: string, state: string, problem: ?string, addresses: string[], topics: {direction: string, local: string}[]}} Bridge
 */

const FILTERS_SHOWN = 3;

/** @param {number[]} brokers */
const silence = (brokers) =>
  brokers.length > 0 && notice('warning', `The list lacks the answers of these brokers: ${brokers.join(', ')}.`);

/** @param {Client} client */
const filters = ({ subscriptions, subscription_count: total }) => [
  subscriptions.slice(0, FILTERS_SHOWN).map(({ filter }) => h('div', {}, filter)),
  total > FILTERS_SHOWN && h('div', { class: 'muted' }, `and ${count(total - FILTERS_SHOWN)} more`),
];

/** @param {View} view @returns {() => Promise<Content>} */
function clients(view) {
  /** @type {List<Client>} */
  const list = new List(view, {
    label: 'Clients',
    columns: [
      { title: 'Client', kind: 'name', cell: ({ client }) => client, order: ({ client }) => client },
      {
        title: 'User',
        kind: 'name wide-only',
        cell: (one) => (one.bridge ? badge('plain', 'bridge') : (one.user ?? UNKNOWN)),
      },
      {
        title: 'State',
        cell: (one) => (one.connected ? badge('good', 'connected') : badge('plain', 'offline')),
        order: (one) => Number(one.connected),
      },
      {
        title: 'Since',
        kind: 'wide-only',
        cell: (one) => ago(one.since_ms, Date.now()),
        order: (one) => one.since_ms ?? 0,
      },
      { title: 'Address', kind: 'wide-only', cell: ({ address }) => address ?? UNKNOWN },
      { title: 'Subscriptions', kind: 'code wide-only', cell: filters },
      {
        title: 'Backlog',
        kind: 'number',
        cell: (one) => (one.backlog_is_exact ? '' : 'at least ') + count(one.backlog),
        order: (one) => one.backlog,
      },
    ],
    name: ({ client, user }) => `${client} ${user ?? ''}`,
    none: () =>
      empty('No client is connected or has a session.', 'Subscribe, and it appears here.', "mosquitto_sub -t '#'"),
    onchange: () => isLarge && view.refresh(),
  });
  // The brokers search only if they cannot send all clients.
  let isLarge = false;
  return async () => {
    const listed = await view.request('v1/admin/mqtt:clients', {
      query: { search: isLarge ? view.params.q?.trim() : '' },
    });
    isLarge ||= listed.left_out > 0;
    const more =
      listed.left_out > 0 &&
      notice('warning', `${count(listed.left_out)} more clients are left out. A search finds them.`);
    return [list.show(listed.clients), more, silence(listed.silent_brokers)];
  };
}

/** @param {View} view @returns {() => Promise<Content>} */
function bridges(view) {
  /** @type {List<Bridge>} */
  const list = new List(view, {
    label: 'Bridges',
    columns: [
      { title: 'Bridge', kind: 'name', cell: ({ bridge }) => bridge },
      {
        title: 'State',
        cell: ({ state, problem }) => badge(problem ? 'bad' : state === 'connected' ? 'good' : 'plain', state),
      },
      { title: 'Address', kind: 'wide-only', cell: ({ addresses }) => addresses.join(' ') },
      {
        title: 'Topics',
        kind: 'code wide-only',
        cell: ({ topics }) => topics.map((one) => h('div', {}, `${one.direction} ${one.local}`)),
      },
      { title: 'Problem', cell: ({ problem }) => (problem ? prose(sentence(problem)) : UNKNOWN) },
    ],
    name: ({ bridge }) => bridge,
    none: () =>
      empty(
        'There are no bridges.',
        'A bridge exchanges messages with another MQTT broker.',
        "tidemark mqtt bridge create NAME HOST --both '#'",
      ),
  });
  return async () => {
    const listed = await view.request('v1/admin/mqtt:bridges');
    return [list.show(listed.bridges), silence(listed.silent_brokers)];
  };
}

const TABS = [
  { tab: '', title: 'Last values', loader: topicTree },
  { tab: 'clients', title: 'Clients', loader: clients },
  { tab: 'bridges', title: 'Bridges', loader: bridges },
];

/** @param {unknown} error */
function withoutPort(error) {
  if (!(error instanceof RequestError && error.message.includes('a port for MQTT'))) throw error;
  return empty(
    'No broker has a port for MQTT.',
    'Start one with `--mqtt 127.0.0.1:1883` or `--mosquitto-config FILE`.',
  );
}

/** @param {View} view */
export function mqttPage(view) {
  const chosen = TABS.find(({ tab }) => tab === view.params.tab) ?? TABS[0];
  const load = chosen.loader(view);
  return [heading('MQTT'), tabs(view, 'Views of MQTT', TABS, chosen.tab), view.region(() => load().catch(withoutPort))];
}
