// The settings of a topic.

import { request } from '../lib/api.js';
import { ask } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { bytes, duration } from '../lib/format.js';
import { List } from '../lib/table.js';
import { action, badge, empty, field } from '../lib/widgets.js';
import { previewDeletion, topicPath } from './topics.js';

/** @import {View} from '../lib/view.js' */
/** @typedef {{name: string, value: ?string, own: boolean}} Setting */

/** Says what a number of milliseconds or bytes means. @param {Setting} setting */
function meaning({ name, value }) {
  const [number, format] = [Number(value), name.endsWith('.ms') ? duration : name.endsWith('.bytes') && bytes];
  return format && number >= 1000 && h('i', {}, ` ${Number.isSafeInteger(number) ? format(number) : 'no limit'}`);
}

/** @param {View} view @param {Setting} setting @param {'Change' | 'Reset'} verb */
function change(view, { name, value }, verb) {
  ask(view, {
    title: `${verb} ${name}`,
    verb,
    content:
      verb === 'Change'
        ? field('Value', 'text', { class: 'code', value })
        : h('p', {}, "The topic then follows the broker's default."),
    async run({ text }) {
      const settings = { [name]: text ?? null };
      const run = async () => {
        await request(topicPath(view.name), { json: { settings } });
        return `The setting ${name} is changed.`;
      };
      const content = await previewDeletion(view.name, settings);
      if (content.length === 0) return run();
      return () => ask(view, { title: 'Delete records?', verb: 'Delete the records', destroys: true, content, run });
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
