// The topics that mirrors and edges copy into this cluster.

import { UNKNOWN, ago, count, counted, duration } from '../lib/format.js';
import { List } from '../lib/table.js';
import { href } from '../lib/view.js';
import { badge, empty, heading, link, remarks } from '../lib/widgets.js';

/**
 * @typedef {{topic: string, mode: string, state: string, reason: ?string, source_topic: string, lag_records: ?number,
 *   lag_ms: ?number, last_contact_ms: ?number, trouble: ?string, warning: ?string, gaps: object[], deleted: object[]}} Copy
 */

/** @type {Record<string, import('../lib/widgets.js').Tone>} */
const TONES = { mirroring: 'good', promoted: 'plain', stopped: 'bad', stalled: 'bad' };

/** @param {Copy} copy */
function stateOf({ state, reason, trouble, warning, gaps, deleted }) {
  const lacking = gaps.length + deleted.length;
  const lacks =
    lacking > 0 && `it lacks ${counted(lacking, 'range')} of offsets, which \`tidemark mirror status\` lists`;
  return [badge(TONES[state] ?? 'warning', state), remarks(reason ?? trouble, warning, lacks)];
}

/** @param {import('../lib/view.js').View} view */
export function mirrorsPage(view) {
  let now = 0;
  /** @type {List<Copy>} */
  const list = new List(view, {
    label: 'Copies',
    columns: [
      {
        title: 'Copy',
        kind: 'name',
        cell: ({ topic }) => link(href('topics', topic), topic),
        order: (one) => one.topic,
      },
      { title: 'Source', kind: 'name wide-only', cell: ({ source_topic }) => source_topic },
      { title: 'Mode', kind: 'wide-only', cell: ({ mode }) => mode },
      { title: 'State', cell: stateOf, order: ({ state }) => state },
      { title: 'Lag', kind: 'number', cell: (one) => count(one.lag_records), order: (one) => one.lag_records ?? 0 },
      {
        title: 'Delay',
        kind: 'number wide-only',
        cell: ({ lag_ms }) => (lag_ms === null ? UNKNOWN : duration(lag_ms)),
      },
      { title: 'Last report', kind: 'wide-only', cell: ({ last_contact_ms }) => ago(last_contact_ms, now) },
    ],
    name: ({ topic, state }) => `${topic} ${state}`,
    none: () =>
      empty(
        'This cluster has no mirrored topics that you may see.',
        'The topics of an edge appear here when it has joined. A mirror also copies from any Kafka:',
        'tidemark mirror run --from HOST:9092 --to HOST:9092 --topics sensors',
      ),
  });
  const load = async () => {
    const { copies, now_ms } = await view.request('v1/admin/mirrors');
    now = now_ms;
    return list.show(copies);
  };
  return [heading('Mirrors'), view.region(load, 5000)];
}
