// Dialogs that ask for input, ask before something is destroyed, or show a result.

import { h, update } from './dom.js';
import { button, failure, field, form, prose, toast } from './widgets.js';

/** @import {Content} from './dom.js' */
/** @import {View} from './view.js' */

/**
 * @typedef {object} Question
 * @property {string} title
 * @property {string} verb The label of the button that goes ahead.
 * @property {string} [text]
 * @property {Content} [content]
 * @property {boolean} [destroys]
 * @property {(values: Record<string, string>) => Promise<string | (() => void)>} run Returns a confirmation, or the next step.
 */

/** @param {string} title @param {(close: () => void) => Content} content */
function open(title, content) {
  const dialog = h('dialog', { 'aria-label': title }, h('h2', {}, title));
  dialog.onclose = () => dialog.remove();
  dialog.append(
    h(
      'div',
      { class: 'stack' },
      content(() => dialog.close()),
    ),
  );
  document.body.append(dialog);
  dialog.showModal();
}

/** @param {string} title @param {Content[]} content */
export const tell = (title, ...content) => open(title, (close) => [content, h('footer', {}, button('Close', close))]);

/** The dialog stays open with the cause if the action fails. @param {View} view @param {Question} question */
export function ask(view, { title, verb, text, content, destroys, run }) {
  open(title, (close) => {
    const [problem, go] = [
      h('div', { role: 'alert' }),
      h('button', { class: destroys ? 'primary danger' : 'primary' }, verb),
    ];
    const submit = async (/** @type {Record<string, string>} */ values) => {
      if (go.ariaBusy) return;
      Object.assign(go, { ariaBusy: 'true', textContent: 'Working…' });
      try {
        const next = await run(values);
        close();
        if (typeof next === 'string') toast(next);
        else next();
      } catch (error) {
        if (problem.isConnected) update(problem, failure(error));
        else tell(title, failure(error));
      }
      Object.assign(go, { ariaBusy: null, textContent: verb });
      view.refresh();
    };
    return form(
      { class: 'stack' },
      submit,
      text && h('p', {}, prose(text)),
      content,
      problem,
      h('footer', {}, button('Cancel', close), go),
    );
  });
}

/** A field that keeps its form from being sent until it has this name. @param {string} name */
export function retype(name) {
  const oninput = (/** @type {{target: HTMLInputElement}} */ { target }) =>
    target.setCustomValidity(target.value === name ? '' : `Type ${name}.`);
  return field('Type the name to confirm', 'confirmation', { required: true, oninput });
}

/** Shows text that the user will want to copy. Browsers offer the clipboard only over HTTPS. @param {string} text */
export function copyable(text) {
  const copy = button('Copy', () => navigator.clipboard.writeText(text).then(() => update(copy, 'Copied')));
  return h('div', { class: 'copyable' }, h('pre', {}, text), isSecureContext && copy);
}
