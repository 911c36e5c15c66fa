// The settings of a topic.

import { request } from '../lib/api.js';
import { ask } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { bytes, duration } from '../lib/format.js';
import { List } from '../lib/table.js';
import { action, badge, empty, field, notice } from '../lib/widgets.js';
import { topicPath } from './topics.js';

/** @import {View} from '../lib/view.js' */
/** @typedef {{name: string, value: ?string, own: boolean}} Setting */

/** Says what a number of milliseconds or bytes means. @param {Setting} setting */
function meaning({ name, value }) {
  const [number, format] = [Number(value), name.endsWith('.ms') ? duration : name.endsWith('.bytes') && bytes];
  return format && number >= 1000 && h('i', {}, ` ${Number.isSafeInteger(number) ? format(number) : 'no limit'}`);
}

/** @param {View} view @param {Setting} setting @param {'Change' | 'Reset'} verb */
function change(view, { name, value }, verb) {
  const destroys = /retention|cleanup/.test(name);
  ask(view, {
    title: `${verb} ${name}`,
    verb,
    destroys,
    content: [
      verb === 'Change'
        ? field('Value', 'text', { class: 'code', value })
        : h('p', {}, "The topic then follows the broker's default."),
      destroys && notice('warning', 'Records that the new value does not keep are deleted for good.'),
    ],
    async run({ text }) {
      await request(topicPath(view.name), { json: { settings: { [name]: text ?? null } } });
      return `The setting ${name} is changed.`;
    },
  });
}

/** @param {View} view */
export function settingsTab(view) {
  const offer = (/** @type {Setting} */ one, /** @type {'Change' | 'Reset'} */ verb) =>
    action(verb, one.name, () => change(view, one, verb));
  /** @type {List<Setting>} */
  const list = new List(view, {
    label: 'Settings',
    columns: [
      {
        title: 'Setting',
        kind: 'name',
        cell: ({ name, own }) => [name, ' ', own && badge('plain', 'changed')],
        order: ({ name, own }) => `${own ? 0 : 1}${name}`,
      },
      { title: 'Value', kind: 'code', cell: (one) => [one.value, meaning(one)] },
      { title: 'Actions', kind: 'actions', cell: (one) => [one.own && offer(one, 'Reset'), offer(one, 'Change')] },
    ],
    name: ({ name }) => name,
    none: () =>
      empty(
        'The settings need the permission DescribeConfigs on this topic.',
        'Ask an administrator if you need them.',
      ),
  });
  return view.region(async () => list.show((await view.request(topicPath(view.name))).settings ?? []), 10_000);
}
