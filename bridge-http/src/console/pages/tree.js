// The MQTT topics as a tree, each with its last value.

import { h, update } from '../lib/dom.js';
import { ago, bytes, counted } from '../lib/format.js';
import { table } from '../lib/table.js';
import { badge, empty, failure, form, notice } from '../lib/widgets.js';

/** @import {View} from '../lib/view.js' */
/** @import {Content} from '../lib/dom.js' */
/** @typedef {{topic: string, value: ?string, bytes: number, at_ms: number, retained: boolean}} Last */
/** @typedef {{path: string, level: string, depth: number, below: number, children: Map<string, Branch>, last?: Last}} Branch */

/** A tree with up to this many topics begins open. */
const OPEN_MAX = 40;
const ROWS_MAX = 500;
const INDENT_MAX = 8;

/** @param {Last[]} topics */
function grow(topics) {
  /** @type {Branch} */
  const root = { path: '', level: '', depth: -1, below: 0, children: new Map() };
  for (const last of topics) {
    let branch = root;
    for (const level of last.topic.split('/')) {
      const path = branch === root ? level : `${branch.path}/${level}`;
      const child = branch.children.get(level) ?? {
        path,
        level,
        depth: branch.depth + 1,
        below: 0,
        children: new Map(),
      };
      branch.below++;
      branch.children.set(level, child);
      branch = child;
    }
    branch.last = last;
  }
  return root;
}

/** @param {Branch} branch */
function value({ last, below }) {
  if (last?.value) return h('span', { class: 'code', title: last.value }, last.value);
  const other = !last ? counted(below, 'topic') : last.bytes ? `${bytes(last.bytes)} of binary data` : 'empty';
  return h('span', { class: 'muted' }, other);
}

/** @param {View} view @returns {() => Promise<Content>} */
export function topicTree(view) {
  /** Whether the user has opened or closed a branch. @type {Map<string, boolean>} */
  const chosen = new Map();
  let root = grow([]);
  const isOpen = (/** @type {Branch} */ { path, below }) =>
    chosen.get(path) ?? (root.below <= OPEN_MAX || below === root.below);
  /** @type {(branch: Branch) => Branch[]} */
  const visible = (branch) =>
    [...branch.children.values()].flatMap((one) => [one, ...(isOpen(one) ? visible(one) : [])]);
  /** @param {Branch} branch */
  const name = (branch) => {
    const [text, indent] = [
      branch.level || '(empty)',
      Array.from({ length: Math.min(branch.depth, INDENT_MAX) }, () => h('i')),
    ];
    const onclick = () => chosen.set(branch.path, !isOpen(branch)) && draw();
    const opener = {
      type: 'button',
      class: 'quiet',
      'aria-expanded': String(isOpen(branch)),
      'aria-label': branch.path || text,
      onclick,
    };
    return [indent, branch.below ? h('button', opener, text) : h('span', { title: branch.path }, text)];
  };
  /** @type {import('../lib/table.js').Column<Branch>[]} */
  const columns = [
    { title: 'Topic', kind: 'key branch', cell: name },
    { title: 'Last value', kind: 'value', cell: value },
    {
      title: 'Published',
      kind: 'number wide-only',
      cell: ({ last }) => last && [last.retained && badge('plain', 'retained'), ' ', ago(last.at_ms, Date.now())],
    },
  ];
  const body = h('div');
  const draw = () => {
    const rows = visible(root);
    update(body, [
      rows.length
        ? table('MQTT topics', columns, rows.slice(0, ROWS_MAX))
        : empty('No message matches.', 'Publish one, or change the filter.', 'mosquitto_pub -t plant/7/temp -m 21.5'),
      rows.length > ROWS_MAX && notice('plain', `Only ${ROWS_MAX} rows are shown. Close a branch, or use a filter.`),
    ]);
  };
  const input = h('input', {
    id: 'filter',
    name: 'q',
    type: 'search',
    'aria-label': 'Filter',
    placeholder: 'Filter: plant/+/temp',
    value: view.params.q,
  });
  const search = form({ class: 'row' }, (values) => view.go(values), input, h('button', {}, 'Show'));
  const element = h('section', { class: 'card', 'data-own': true }, h('header', {}, search), body);
  return async () => {
    const listed = await view.request('v1/admin/mqtt:topics', { query: { filter: view.params.q } }).catch((error) => {
      // The field must stay, so that the user can correct the filter.
      if (!view.params.q) throw error;
      update(body, failure(error));
    });
    if (!listed) return element;
    root = grow(listed.topics);
    draw();
    return [
      element,
      listed.has_more && notice('warning', 'More topics are left out. Use a narrower filter.'),
      listed.has_older &&
        notice('plain', 'The tree has the retained and the newest messages. Older ones are under Topics.'),
    ];
  };
}
