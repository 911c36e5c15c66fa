// Resets the offsets of a group, after a preview.

import { request } from '../lib/api.js';
import { ask } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { UNKNOWN, count, counted } from '../lib/format.js';
import { table } from '../lib/table.js';
import { choice, field } from '../lib/widgets.js';

/** @import {Int} from '../lib/json.js' */
/** @typedef {{topic: string, partition: number, from: ?Int, to: Int}} Change */

/** @param {Change} change */
function effect({ from, to }) {
  if (from === null) return 'begins here';
  const distance = BigInt(to) - BigInt(from);
  return distance > 0 ? `skips ${count(distance)}` : distance ? `repeats ${count(-distance)}` : 'none';
}

/** @type {import('../lib/table.js').Column<Change>[]} */
const COLUMNS = [
  { title: 'Partition', kind: 'name', cell: ({ topic, partition }) => `${topic}-${partition}` },
  { title: 'Now', kind: 'number', cell: ({ from }) => from ?? UNKNOWN },
  { title: 'New', kind: 'number', cell: ({ to }) => to },
  { title: 'Effect', kind: 'number', cell: effect },
];

/** @param {import('../lib/view.js').View} view @param {string[]} topics */
export function resetOffsets(view, topics) {
  /** @param {object} json @returns {Promise<Change[]>} */
  const reset = async (json) => (await request('v1/admin/groups:reset', { query: { group: view.name }, json })).changes;
  /** @param {object} json @param {Change[]} changes */
  const confirm = (json, changes) =>
    ask(view, {
      title: `Reset the offsets of ${view.name}?`,
      verb: 'Reset',
      text: 'Nothing has changed yet. `latest` and a time ago are looked up again when you go ahead.',
      content: table('Preview', COLUMNS, changes),
      destroys: true,
      run: async () =>
        `The group has new offsets in ${counted((await reset({ ...json, apply: true })).length, 'partition')}.`,
    });
  const hint =
    'Use `earliest`, `latest`, an offset, a time ago such as `-1h`, or a date such as `2026-11-23T10:00:00Z`.';
  ask(view, {
    title: 'Reset offsets',
    verb: 'Preview',
    text: "Stop the group's consumers first.",
    content: [
      choice('Topic', { name: 'topic' }, [['', 'All topics of the group'], ...topics.map((topic) => [topic])]),
      field('New position', 'to', { required: true, list: 'positions', class: 'code' }, hint),
      h(
        'datalist',
        { id: 'positions' },
        ['earliest', 'latest', '-1h', '-1d'].map((value) => h('option', { value })),
      ),
    ],
    async run({ topic, to }) {
      const json = { to: to.trim(), topic: topic || undefined };
      const changes = await reset(json);
      return () => confirm(json, changes);
    },
  });
}
