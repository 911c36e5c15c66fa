// The users that have a password, and the ACLs.

import { request } from '../lib/api.js';
import { ask } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { List } from '../lib/table.js';
import { href } from '../lib/view.js';
import { action, badge, button, choice, empty, field, heading, link, notice, tabs } from '../lib/widgets.js';

/** @import {View} from '../lib/view.js' */
/** @typedef {Record<'principal' | 'permission' | 'operation' | 'resource' | 'name' | 'pattern' | 'host', string>} Acl */

const SETTINGS = 'DESCRIBE_CONFIGS ALTER_CONFIGS';
/** The operations that have a meaning for each kind of resource. @type {Record<string, string>} */
const OPERATIONS = {
  TOPIC: `READ WRITE DESCRIBE CREATE DELETE ALTER ${SETTINGS} ALL`,
  GROUP: `READ DESCRIBE DELETE ${SETTINGS} ALL`,
  TRANSACTIONAL_ID: 'WRITE DESCRIBE ALL',
  CLUSTER: `DESCRIBE CREATE DELETE ALTER ${SETTINGS} ALL`,
};

/** @param {string} name One of Kafka's, such as ALTER_CONFIGS. */
const spoken = (name) => name.toLowerCase().replaceAll('_', ' ');

/** @param {Acl} acl */
function resourceOf({ resource, name, pattern }) {
  if (resource === 'CLUSTER') return 'the cluster';
  if (pattern === 'PREFIXED') return `each ${spoken(resource)} that begins with ${name}`;
  return name === '*' ? `each ${spoken(resource)}` : `${spoken(resource)} ${name}`;
}

/** @param {Acl} acl */
const ruleOf = (acl) => `${spoken(acl.permission)} ${acl.principal} ${spoken(acl.operation)} on ${resourceOf(acl)}`;

/** @param {View} view */
function createAcl(view) {
  const select = (/** @type {string} */ label, /** @type {string[]} */ names) =>
    choice(
      label,
      { name: label.toLowerCase() },
      names.map((name) => [name, spoken(name)]),
    );
  ask(view, {
    title: 'Create an ACL',
    verb: 'Create',
    content: [
      field('User', 'user', { required: true, placeholder: 'alice' }, '`*` stands for all users.'),
      h(
        'div',
        { class: 'pair' },
        select('Permission', ['ALLOW', 'DENY']),
        select('Operation', OPERATIONS.TOPIC.split(' ')),
      ),
      h('div', { class: 'pair' }, select('Resource', Object.keys(OPERATIONS)), field('Name', 'name')),
      h('small', {}, 'A name that ends with * is a prefix. A consumer needs read on its topic and on its group.'),
    ],
    async run({ user, name, ...json }) {
      if (!OPERATIONS[json.resource].split(' ').includes(json.operation))
        throw new Error(`A ${spoken(json.resource)} has no operation "${spoken(json.operation)}".`);
      const [, whole, star] =
        (json.resource === 'CLUSTER' ? 'kafka-cluster' : name.trim()).match(/^(\*$|[^*]+)(\*)?$/) ?? [];
      if (!whole) throw new Error('Give a name, a prefix with * at its end, or * alone.');
      const principal = `User:${user.trim().replace(/^User:/i, '')}`;
      await request('v1/admin/acls:create', { json: { ...json, principal, name: whole, pattern: star && 'PREFIXED' } });
      return 'The ACL is created.';
    },
  });
}

/** @param {View} view @param {'user' | 'ACL'} kind @param {string} name @param {string} text @param {object} json */
const deletion = (view, kind, name, text, json) =>
  action('Delete', name, () =>
    ask(view, {
      title: `Delete the ${kind} "${name}"?`,
      verb: `Delete the ${kind}`,
      text,
      destroys: true,
      run: () => request(`v1/admin/${kind.toLowerCase()}s:delete`, { json }).then(() => `The ${kind} is deleted.`),
    }),
  );

/** @param {View} view */
function usersTab(view) {
  const stays = 'The user cannot log in again. Open connections and ACLs stay.';
  /** @type {List<{user: string, mechanisms: string[]}>} */
  const list = new List(view, {
    label: 'Users',
    columns: [
      {
        title: 'User',
        kind: 'name',
        cell: ({ user }) => link(href('access', '', { tab: 'acls', q: `User:${user}` }), user),
        order: ({ user }) => user,
      },
      { title: 'Mechanisms', cell: ({ mechanisms }) => mechanisms.join(', ') },
      { title: 'Actions', kind: 'actions', cell: ({ user }) => deletion(view, 'user', user, stays, { user }) },
    ],
    name: ({ user }) => user,
    none: () => empty('No user has a password here.', 'This command asks for one:', 'tidemark user create alice'),
  });
  const others =
    '`tidemark user create` and `tidemark user password` set passwords. The list lacks those who log in with a ' +
    "certificate, a token, or an account in the broker's file.";
  return view.region(
    async () => [list.show((await view.request('v1/admin/users')).users), notice('plain', others)],
    10_000,
  );
}

/** @param {View} view */
function aclsTab(view) {
  const atOnce = 'This also applies to open connections, and to your own.';
  /** @type {List<Acl>} */
  const list = new List(view, {
    label: 'ACLs',
    columns: [
      { title: 'Principal', kind: 'name', cell: ({ principal }) => principal, order: ({ principal }) => principal },
      {
        title: 'Permission',
        cell: ({ permission }) => badge(permission === 'ALLOW' ? 'good' : 'bad', spoken(permission)),
      },
      { title: 'Operation', cell: ({ operation }) => spoken(operation), order: ({ operation }) => operation },
      { title: 'Resource', kind: 'name', cell: resourceOf, order: resourceOf },
      { title: 'From', cell: ({ host }) => (host === '*' ? 'any address' : host) },
      { title: 'Actions', kind: 'actions', cell: (acl) => deletion(view, 'ACL', ruleOf(acl), atOnce, acl) },
    ],
    name: ruleOf,
    none: () => empty('There are no ACLs.', 'The users in `super.users` need none.'),
    tools: button('Create an ACL', () => createAcl(view), 'primary'),
  });
  const setting = 'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer';
  return view.region(async () => {
    const { enforced, acls } = await view.request('v1/admin/acls');
    return enforced
      ? list.show(acls)
      : empty('ACLs are off, so every client may do everything.', 'Set up logins and `super.users`, and add:', setting);
  }, 10_000);
}

const TABS = [
  { tab: '', title: 'Users', content: usersTab },
  { tab: 'acls', title: 'ACLs', content: aclsTab },
];

/** @param {View} view */
export function accessPage(view) {
  const chosen = TABS.find(({ tab }) => tab === view.params.tab) ?? TABS[0];
  return [heading('Users and ACLs'), tabs(view, 'Users or ACLs', TABS, chosen.tab), chosen.content(view)];
}
