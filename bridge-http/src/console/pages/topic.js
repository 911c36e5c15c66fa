// One topic, with tabs for its records, a plot, its partitions and its settings.

import { request } from '../lib/api.js';
import { ask, retype } from '../lib/dialog.js';
import { h, update } from '../lib/dom.js';
import { href } from '../lib/view.js';
import { button, failure, heading, link, tabs } from '../lib/widgets.js';
import { offerDownloads, postRecord } from '../records/actions.js';
import { liveRecords } from '../records/live.js';
import { plotTab } from '../records/plot.js';
import { controls, msOf, timeline } from '../records/range.js';
import { foundRecords } from '../records/search.js';
import { condition } from '../records/words.js';
import { consumersTab } from './consumers.js';
import { partitionsTab } from './partitions.js';
import { settingsTab } from './settings.js';
import { previewDeletion, topicPath } from './topics.js';

/** @import {View} from '../lib/view.js' */

/** @param {View} view */
function recordsTab(view) {
  const [{ from, to }, where] = [view.params, condition(view.params)];
  const search = { title: 'Records', topic: view.name, from, where, fromMs: msOf(from), toMs: msOf(to) };
  return [
    controls(view, { verb: 'Search', offersLive: true }),
    timeline(view),
    from ? foundRecords(view, search) : liveRecords(view),
  ];
}

const TABS = [
  { tab: '', title: 'Records', content: recordsTab },
  { tab: 'plot', title: 'Plot', content: plotTab },
  { tab: 'consumers', title: 'Consumers', content: consumersTab },
{ tab: 'partitions', title: 'Partitions', content: partitionsTab },
  { tab: 'settings', title: 'Settings', content: settingsTab },
];

/** @param {View} view */
function remove(view) {
  const counted = h('div', { role: 'status' }, h('p', { class: 'loading' }, 'Counting the records…'));
  previewDeletion(view.name).then(
    (warnings) => update(counted, warnings),
    (error) => update(counted, failure(error)),
  );
  ask(view, {
    title: `Delete ${view.name}?`,
    verb: 'Delete the topic',
    text: 'All its records are deleted too.',
    content: [counted, retype(view.name)],
    destroys: true,
    async run() {
      await request(topicPath(view.name), { method: 'DELETE' });
      location.replace(href('topics'));
      return `The topic ${view.name} is deleted.`;
    },
  });
}

/** @param {View} view */
export function topicPage(view) {
  const chosen = TABS.find(({ tab }) => tab === view.params.tab) ?? TABS[0];
  const actions = [
    button('Post a record', () => postRecord(view)),
    button('Download', () => offerDownloads(view)),
    button('Delete', () => remove(view), 'danger'),
  ];
  return [
    heading(view.name, actions, link(href('topics'), 'Topics')),
    tabs(view, 'Views of the topic', TABS, chosen.tab),
    chosen.content(view),
  ];
}
