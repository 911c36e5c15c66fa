// The routes that copy the matching records of one topic into another.

import { path, request } from '../lib/api.js';
import { ask } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { count, counted } from '../lib/format.js';
import { List } from '../lib/table.js';
import { href } from '../lib/view.js';
import { action, badge, button, choice, empty, field, heading, link, remarks } from '../lib/widgets.js';

/** @import {View} from '../lib/view.js' */
/**
 * @typedef {{route: string, from: string, to: string, where: ?string, select: ?string, state: string, lag: ?number,
 *   reason: ?string, note: ?string, missed_offsets: number, options: Record<string, string>}} Route
 */

const STARTS = [
  ['earliest', 'The oldest record'],
  ['latest', 'The next new record'],
];

/** @param {View} view */
function create(view) {
  ask(view, {
    title: 'Create a route',
    verb: 'Create',
    content: [
      field('Name', 'route', { required: true, placeholder: 'hot' }),
      field('From topic', 'from', { required: true, placeholder: 'sensors' }),
      field('To topic', 'to', { required: true, placeholder: 'alarms' }, 'It is created if it does not exist.'),
      field('Filter (optional)', 'where', { class: 'code', placeholder: 'value.t > 90' }),
      field('Columns (optional)', 'select', { class: 'code', placeholder: 'timestamp, value.t' }),
      choice('Begin with', { name: 'start' }, STARTS),
    ],
    async run({ route, ...json }) {
      await request(path`v1/admin/routes/${route}`, { method: 'PUT', json });
      return `The route ${route} is created.`;
    },
  });
}

/** @param {View} view @param {Route} route */
function remove(view, { route, to, options }) {
  ask(view, {
    title: `Delete the route ${route}?`,
    verb: 'Delete the route',
    text: `The records in ${to} stay.${options.window ? ' Its open windows get no rows.' : ''}`,
    destroys: true,
    async run() {
      await request(path`v1/admin/routes/${route}`, { method: 'DELETE' });
      return `The route ${route} is deleted.`;
    },
  });
}

/** @param {Route} route */
const clauses = ({ where, select, options }) =>
  Object.entries({ where, select, ...options, proto: null }).map(
    ([name, text]) => text && h('p', {}, h('i', {}, `${name} `), text),
  );

/** @param {Route} route */
const stateOf = ({ state, reason, note, missed_offsets: missed }) => [
  badge(state === 'running' ? 'good' : state === 'stopped' ? 'bad' : 'warning', state),
  remarks(reason, note, missed > 0 && `it has missed ${counted(missed, 'deleted offset')}`),
];

/** @param {View} view */
export function routesPage(view) {
  const topic = (/** @type {string} */ name) => link(href('topics', name), name);
  /** @type {List<Route>} */
  const list = new List(view, {
    label: 'Routes',
    columns: [
      { title: 'Route', kind: 'name', cell: ({ route }) => route, order: ({ route }) => route },
      { title: 'Topics', kind: 'name', cell: ({ from, to }) => [topic(from), ' → ', topic(to)] },
      { title: 'Query', kind: 'code name', cell: clauses },
      { title: 'State', cell: stateOf, order: ({ state }) => state },
      { title: 'Lag', kind: 'number', cell: ({ lag }) => count(lag), order: ({ lag }) => lag ?? 0 },
      { title: 'Actions', kind: 'actions', cell: (one) => action('Delete', one.route, () => remove(view, one)) },
    ],
    name: ({ route, from, to }) => `${route} ${from} ${to}`,
    none: () =>
      empty('There are no routes that you may see.', 'A route copies the matching records of a topic into another.'),
  });
  const add = button('Create a route', () => create(view), 'primary');
  return [heading('Routes', add), view.region(async () => list.show((await view.request('v1/admin/routes')).routes))];
}
