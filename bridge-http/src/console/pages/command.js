// Sends a command to a device.

import { path, send } from '../lib/api.js';
import { ask, tell } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { contentType, laidOut } from '../lib/json.js';
import { checkbox, choice, field, labelled } from '../lib/widgets.js';

const LIFETIMES = [
  ['5m', '5 minutes'],
  ['1h', '1 hour'],
  ['1d', '1 day'],
  ['7d', '7 days'],
  ['', "The tenant's default, or not at all if it has none"],
];

/** @param {import('../lib/view.js').View} view @param {string} device */
export function sendCommand(view, device) {
  ask(view, {
    title: `Send a command to ${device}`,
    verb: 'Send',
    content: [
      field('Name', 'command', { required: true, placeholder: 'stop' }),
      labelled('Payload (optional)', h('textarea', { name: 'body', class: 'code', rows: 3 })),
      choice('How long it waits for a sleeping device', { name: 'ttl' }, LIFETIMES),
      checkbox('Wait up to 20 seconds for a response', { name: 'timeout', value: '20s', checked: true }),
    ],
    async run({ body, ...query }) {
      const response = await send(path`v1/commands/${view.name}/${device}`, {
        method: 'POST',
        query,
        body,
        headers: { 'Content-Type': contentType(body) },
      });
      if (response.status === 202)
        return 'The command is accepted. Only a response could show that the device has got it.';
      const text = await response.text();
      return () =>
        tell(
          `${device} has responded with the status ${response.headers.get('hono-cmd-status')}`,
          text && h('pre', {}, laidOut(text)),
        );
    },
  });
}
