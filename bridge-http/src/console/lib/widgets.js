// The small parts from which all pages are built.

import { RequestError } from './api.js';
import { byId, h } from './dom.js';
import { sentence } from './format.js';

/** @import {Attributes, Content} from './dom.js' */
/** @typedef {'good' | 'warning' | 'bad' | 'plain'} Tone */

/** @param {string} title @param {Content} [actions] @param {Content} [parent] */
export const heading = (title, actions, parent) =>
  h(
    'div',
    { class: 'heading' },
    h('div', {}, parent, h('h1', { tabindex: -1 }, title)),
    h('div', { class: 'row' }, actions),
  );

/** @param {string} title @param {Content} content @param {Content} [aside] */
export const card = (title, content, aside) =>
  h(
    'section',
    { class: 'card' },
    h('header', {}, h('h2', {}, title), h('div', { class: 'row muted' }, aside)),
    content,
  );

/** @param {import('./view.js').View} view @param {string} label @param {{tab: string, title: string}[]} all @param {string} chosen */
export function tabs(view, label, all, chosen) {
  const links = all.map(({ tab, title }) => {
    const url = view.link({ tab, q: '', sort: '', page: '' });
    return h('a', { id: `tab-${tab}`, href: url, 'aria-current': tab === chosen && 'page' }, title);
  });
  return h('nav', { class: 'tabs', 'aria-label': label }, links);
}

/** @param {string} url @param {Content} text */
export const link = (url, text) => h('a', { href: url }, text);

/** @param {string} label @param {(event: MouseEvent) => unknown} onclick @param {'primary' | 'danger'} [kind] */
export const button = (label, onclick, kind) => h('button', { type: 'button', class: kind, onclick }, label);

/** A button in a row of a table. @param {string} label @param {string} thing @param {() => unknown} onclick */
export const action = (label, thing, onclick) =>
  h('button', { type: 'button', class: 'quiet', 'aria-label': `${label} ${thing}`, onclick }, label);

/** @param {Tone} tone @param {string} text */
export const badge = (tone, text) => h('span', { class: `badge ${tone}` }, text);

/** Shows the parts between backticks as code. @param {string} text */
export const prose = (text) => text.split('`').map((part, place) => (place % 2 ? h('code', {}, part) : part));

/** Explains a state in a table. @param {(string | false | null)[]} texts */
export const remarks = (...texts) => texts.map((text) => text && h('p', {}, h('small', {}, prose(sentence(text)))));

/** @param {Tone} tone @param {string} text @param {Content} [more] */
export const notice = (tone, text, more) => h('p', { class: `notice ${tone}` }, prose(text), ' ', more);

/** @param {unknown} error @param {Content} [more] */
export function failure(error, more) {
  const status = error instanceof RequestError ? error.status : 0;
  const next = status === 401 ? link('login', 'Log in') : status === 403 && 'Ask an administrator if you need this.';
  return notice(next ? 'warning' : 'bad', error instanceof Error ? error.message : String(error), next || more);
}

/** Says that there is nothing, and what to do. @param {string} title @param {string} advice @param {string} [command] */
export const empty = (title, advice, command) =>
  h('div', { class: 'empty' }, h('strong', {}, title), h('p', {}, prose(advice)), command && h('pre', {}, command));

/** @param {[string, Content][]} pairs */
export const figures = (pairs) =>
  h(
    'dl',
    { class: 'figures' },
    pairs.map(([name, value]) => h('div', {}, h('dt', {}, name), h('dd', {}, value))),
  );

/** @param {string} label @param {HTMLElement} control @param {string} [hint] */
export const labelled = (label, control, hint) =>
  h('div', { class: 'field' }, h('label', {}, h('span', {}, label), control), hint && h('small', {}, prose(hint)));

/** @param {string} label @param {string} name @param {Attributes} [attributes] @param {string} [hint] */
export const field = (label, name, attributes, hint) =>
  labelled(
    label,
    h('input', { name, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', ...attributes }),
    hint,
  );

/** @param {string} label @param {Attributes} attributes @param {string[][]} options Values and labels. @param {string} [chosen] */
export const choice = (label, attributes, options, chosen) =>
  labelled(
    label,
    h(
      'select',
      attributes,
      options.map(([value, text]) => h('option', { value, selected: value === chosen }, text ?? value)),
    ),
  );

/** @param {string} label @param {Attributes} attributes */
export const checkbox = (label, attributes) =>
  h('label', { class: 'check' }, h('input', { type: 'checkbox', ...attributes }), label);

/** @param {Attributes} attributes @param {(values: Record<string, string>) => unknown} submit @param {Content[]} content */
export function form(attributes, submit, ...content) {
  const element = h('form', attributes, content);
  element.onsubmit = (event) => {
    event.preventDefault();
    submit(/** @type {Record<string, string>} */ (Object.fromEntries(new FormData(element))));
  };
  return element;
}

/** Confirms an action for some seconds. @param {string} text */
export function toast(text) {
  const message = h('p', {}, text);
  byId('toast').replaceChildren(message);
  setTimeout(() => message.remove(), 6000);
}
