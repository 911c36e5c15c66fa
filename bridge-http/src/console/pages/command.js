// Sends a command to a device.

import { RequestError, path, send } from '../lib/api.js';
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

/** A proxy's timeout has the same status, but says nothing about the command. @param {unknown} error */
const isStored = (error) =>
  error instanceof RequestError && error.status === 504 && error.message.includes('is stored');

/** @param {string} device @param {string} ttl @param {string} detail */
function tellStored(device, ttl, detail) {
  const lifetime = ttl && LIFETIMES.find(([value]) => value === ttl)?.[1];
  const waits = lifetime ? `within ${lifetime}` : "within the tenant's default time, if it has one";
  tell(
    `The command for ${device} is stored`,
    h('p', {}, `The device has not responded yet. If it is asleep, it gets the command when it wakes up ${waits}.`),
    h('small', {}, detail),
  );
}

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
      }).catch((/** @type {Error} */ error) => (isStored(error) ? error : Promise.reject(error)));
      if (response instanceof Error) return () => tellStored(device, query.ttl, response.message);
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
