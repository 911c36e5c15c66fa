// The list of topics, and the dialog that creates one.

import { path, request } from '../lib/api.js';
import { ask } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { bytes, count, sentence } from '../lib/format.js';
import { List } from '../lib/table.js';
import { href } from '../lib/view.js';
import { badge, button, checkbox, choice, empty, field, heading, link, notice } from '../lib/widgets.js';

/** @import {View} from '../lib/view.js' */
/** @typedef {{topic: string, internal: boolean, partitions: number, replicas: number, offline: number, under_replicated: number, bytes: ?number}} Topic */

const RETENTIONS = [
  ['', 'The default'],
  ['3600000', '1 hour'],
  ['86400000', '1 day'],
  ['604800000', '7 days'],
  ['2592000000', '30 days'],
  ['-1', 'Forever'],
];
const POLICIES = [
  ['', 'The default'],
  ['delete', 'Delete old records'],
  ['compact', 'Keep the latest of each key'],
];

/** @param {string} topic */
export const topicPath = (topic) => path`v1/admin/topics/${topic}`;

/**
 * Says which records these settings would delete, or without them the deletion of the topic.
 * @param {string} topic @param {Record<string, ?string>} [settings]
 */
export async function previewDeletion(topic, settings) {
  /** @type {{warnings: string[]}} */
  const { warnings } = await request(`${topicPath(topic)}/preview`, { json: { settings } });
  return warnings.map((text) => notice('warning', sentence(text)));
}

/** @param {Topic} topic */
function state({ offline, under_replicated }) {
  if (offline) return badge('bad', `${offline} offline`);
  return under_replicated ? badge('warning', `${under_replicated} under-replicated`) : badge('good', 'in sync');
}

/** @type {import('../lib/table.js').Column<Topic>[]} */
const COLUMNS = [
  { title: 'Name', kind: 'name', cell: ({ topic }) => link(href('topics', topic), topic), order: ({ topic }) => topic },
  { title: 'State', cell: state, order: (one) => -(one.offline * 1e6 + one.under_replicated) },
  {
    title: 'Partitions',
    kind: 'number wide-only',
    cell: ({ partitions }) => count(partitions),
    order: ({ partitions }) => partitions,
  },
  { title: 'Replicas', kind: 'number wide-only', cell: ({ replicas }) => replicas, order: ({ replicas }) => replicas },
  { title: 'Size', kind: 'number', cell: (one) => bytes(one.bytes), order: (one) => Number(one.bytes) },
];

/** @param {View} view */
function create(view) {
  const amount = { type: 'number', min: 1, placeholder: 'The default' };
  ask(view, {
    title: 'Create a topic',
    verb: 'Create',
    content: [
      field(
        'Name',
        'topic',
        { required: true, pattern: String.raw`(?!\.\.?$)[\w.\-]{1,249}` },
        'Use letters, digits, dots, underscores and hyphens.',
      ),
      h('div', { class: 'pair' }, field('Partitions', 'partitions', amount), field('Replicas', 'replicas', amount)),
      h(
        'div',
        { class: 'pair' },
        choice('Retention', { name: 'retention.ms' }, RETENTIONS),
        choice('Cleanup', { name: 'cleanup.policy' }, POLICIES),
      ),
    ],
    async run({ topic, partitions, replicas, ...rest }) {
      const settings = Object.fromEntries(Object.entries(rest).filter(([, value]) => value));
      const json = { partitions: Number(partitions) || undefined, replicas: Number(replicas) || undefined, settings };
      await request(topicPath(topic), { method: 'PUT', json });
      return () => location.assign(href('topics', topic));
    },
  });
}

/** @param {View} view */
export function topicsPage(view) {
  const showsAll = Boolean(view.params.internal);
  const list = new List(view, {
    label: 'Topics',
    columns: COLUMNS,
    name: ({ topic }) => topic,
    none: () =>
      empty(
        'There are no topics that you may see.',
        'Press "Create a topic", or write a first record:',
        'tidemark produce greetings hello',
      ),
    tools: checkbox('Internal topics', {
      id: 'internal',
      checked: showsAll,
      onchange: () => view.go({ internal: showsAll ? '' : 'yes' }),
    }),
  });
  const load = async () => {
    /** @type {{topics: Topic[]}} */
    const { topics } = await view.request('v1/admin/topics');
    return list.show(topics.filter(({ internal, topic }) => showsAll || !(internal || /(^|\.)__/.test(topic))));
  };
  return [
    heading(
      'Topics',
      button('Create a topic', () => create(view), 'primary'),
    ),
    view.region(load, 5000),
  ];
}
