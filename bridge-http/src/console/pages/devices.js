// The devices of a tenant.

import { path, request, send } from '../lib/api.js';
import { ask, copyable, tell } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { ago } from '../lib/format.js';
import { List } from '../lib/table.js';
import { href } from '../lib/view.js';
import { action, button, empty, field, heading, link } from '../lib/widgets.js';
import { sendCommand } from './command.js';
import { enabledBadge, showFound } from './tenants.js';

/** @import {View} from '../lib/view.js' */
/** @typedef {{id: string, enabled?: boolean, via?: string[], edge: ?string, 'last-contact': ?string}} Device */

/** @param {View} view */
function add(view) {
  ask(view, {
    title: `Add a device to ${view.name}`,
    verb: 'Add',
    content: field('Id', 'device', { required: true, placeholder: 'pump-1' }),
    async run({ device }) {
      const [address, login] = [path`v1/devices/${view.name}/${device}`, device.replaceAll(':', '-')];
      const password = Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) =>
        byte.toString(16).padStart(2, '0'),
      ).join('');
      const json = [{ type: 'hashed-password', 'auth-id': login, secrets: [{ 'pwd-plain': password }] }];
      await request(address, { json: {} });
      await request(path`v1/credentials/${view.name}/${device}`, { method: 'PUT', json }).catch(async (error) => {
        await send(address, { method: 'DELETE' });
        throw error;
      });
      const advice = h(
        'p',
        {},
        'It logs in as ',
        h('code', {}, `${login}@${view.name}`),
        ' with this password, which is not shown again.',
      );
      return () => tell(`The device ${device} is added`, advice, copyable(password));
    },
  });
}

/** @param {View} view @param {string} device */
function remove(view, device) {
  ask(view, {
    title: `Delete ${device}?`,
    verb: 'Delete the device',
    text: 'Its credentials, its connections and its waiting commands end. Its records stay. `tidemark device disable` locks it out for a while instead.',
    destroys: true,
    async run() {
      await send(path`v1/devices/${view.name}/${device}`, { method: 'DELETE' });
      return `The device ${device} is deleted.`;
    },
  });
}

/** @param {Device} device */
function lastContact({ edge, 'last-contact': last }) {
  return edge && !last ? `known at ${edge}` : ago(last ? Date.parse(last) : null, Date.now());
}

/** @param {View} view */
export function devicesPage(view) {
  const telemetry = (/** @type {Device} */ { id, edge }) =>
    link(href('topics', `${edge ? `${edge}.` : ''}hono.telemetry.${view.name}`, { where: `key = '${id}'` }), id);
  /** @type {List<Device>} */
  const list = new List(view, {
    label: 'Devices',
    columns: [
      { title: 'Device', kind: 'name', cell: telemetry },
      { title: 'State', cell: enabledBadge },
      { title: 'Last contact', kind: 'key', cell: lastContact },
      { title: 'Gateways', kind: 'wide-only', cell: ({ via }) => via?.join(', ') },
      {
        title: 'Actions',
        kind: 'actions',
        cell: ({ id }) => [
          action('Command', id, () => sendCommand(view, id)),
          action('Delete', id, () => remove(view, id)),
        ],
      },
    ],
    name: ({ id }) => id,
    none: () =>
      empty(
        'This tenant has no devices yet.',
        'Press "Add a device", or import many:',
        `tidemark device import ${view.name} devices.csv`,
      ),
    onchange: () => view.refresh(),
  });
  const load = async () => {
    await view.request(path`v1/tenants/${view.name}`);
    return showFound(list, path`v1/devices/${view.name}`, { details: 'true' });
  };
  return [
    heading(
      view.name,
      button('Add a device', () => add(view), 'primary'),
      link(href('devices'), 'Devices'),
    ),
    view.region(load, 5000),
  ];
}
