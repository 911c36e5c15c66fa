// The list of tenants. The registry searches by itself, so any number of tenants and devices is quick.

import { nullFor, path, request } from '../lib/api.js';
import { ask } from '../lib/dialog.js';
import { List, PAGE_ROWS } from '../lib/table.js';
import { href } from '../lib/view.js';
import { badge, button, empty, field, heading, link } from '../lib/widgets.js';

/** @import {View} from '../lib/view.js' */
/** @typedef {{id: string, enabled?: boolean}} Entry */

/** @param {Entry} entry */
export const enabledBadge = ({ enabled }) =>
  enabled === false ? badge('plain', 'disabled') : badge('good', 'enabled');

/** Shows one page of a search. The registry answers 404 if nothing matches.
 * @template Row @param {List<Row>} list @param {string} address @param {import('../lib/api.js').Query} [more] */
export async function showFound(list, address, more) {
  const wanted = list.view.params.q?.trim();
  const query = {
    pageSize: PAGE_ROWS,
    pageOffset: list.page,
    filterJson: wanted && JSON.stringify({ field: '/id', value: `*${wanted}*` }),
    ...more,
  };
  const found = await list.view.request(address, { query }).catch(nullFor(404));
  return list.show(found?.result ?? [], found?.total ?? 0);
}

/** @param {View} view */
function add(view) {
  ask(view, {
    title: 'Add a tenant',
    verb: 'Add',
    content: field(
      'Name',
      'tenant',
      { required: true, placeholder: 'acme' },
      '`tidemark tenant create` can also give it a user, quotas or an edge.',
    ),
    async run({ tenant }) {
      await request(path`v1/tenants/${tenant}`, { json: {} });
      return () => location.assign(href('devices', tenant));
    },
  });
}

/** @param {View} view */
export function tenantsPage(view) {
  /** @type {List<Entry>} */
  const list = new List(view, {
    label: 'Tenants',
    columns: [
      { title: 'Tenant', kind: 'name', cell: ({ id }) => link(href('devices', id), id) },
      { title: 'State', cell: enabledBadge },
    ],
    name: ({ id }) => id,
    none: () =>
      empty(
        'There are no tenants that you may see.',
        'Every device belongs to a tenant, so press "Add a tenant" first.',
      ),
    onchange: () => view.refresh(),
  });
  const load = async () => {
    const { devices } = await view.request('v1/admin/session');
    return devices
      ? showFound(list, 'v1/tenants')
      : empty('This bridge has no registry of devices.', 'Open the console of a broker.');
  };
  return [
    heading(
      'Devices',
      button('Add a tenant', () => add(view), 'primary'),
    ),
    view.region(load, 10_000),
  ];
}
