// Tables, and lists that can be searched and sorted. A list builds one page of rows, however many it has.

import { h, update } from './dom.js';
import { count } from './format.js';
import { empty } from './widgets.js';

/** @import {Content} from './dom.js' */
/** @import {View} from './view.js' */

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => Content} cell
 * @property {string} [kind] Classes such as `number`, `code`, `actions`, and `wide-only` for what a phone leaves out.
 * @property {(row: Row) => number | string} [order]
 */

export const PAGE_ROWS = 50;
const NAMES = new Intl.Collator('en', { numeric: true });

/** @template Row @param {string} label @param {Column<Row>[]} columns @param {Row[]} rows @param {(column: Column<Row>) => Content} [sorter] */
export function table(label, columns, rows, sorter) {
  const head = columns.map((column) => sorter?.(column) || h('th', { scope: 'col', class: column.kind }, column.title));
  const body = rows.map((row) =>
    h(
      'tr',
      {},
      columns.map(({ title, cell, kind }) => h('td', { class: kind, 'data-title': title }, cell(row))),
    ),
  );
  const content = h('table', {}, h('thead', {}, h('tr', {}, head)), h('tbody', {}, body));
  return h('div', { class: 'scroll', role: 'region', 'aria-label': label, tabindex: 0 }, content);
}

/** @template Row */
export class List {
  /** @type {Row[]} */
  #rows = [];
  /** @type {number | undefined} */
  #total;
  #body = h('div');
  /** The rows of the page. @type {Row[]} */
  visible = [];

  /**
   * @param {View} view Its parameters `q`, `sort` and `page` belong to the list.
   * @param {{label: string, columns: Column<Row>[], name: (row: Row) => string, none: () => Content, tools?: Content, onchange?: () => void}} options
   */
  constructor(view, options) {
    this.view = view;
    this.options = options;
    const label = `Search ${options.label.toLowerCase()}`;
    const search = h('input', { type: 'search', 'aria-label': label, placeholder: label, value: view.params.q });
    search.oninput = () => this.#change({ q: search.value, page: '' });
    this.element = h(
      'section',
      { class: 'card', 'data-own': true },
      h('header', {}, search, options.tools),
      this.#body,
    );
  }

  /** Counts from 0. */
  get page() {
    return Math.max(0, Math.floor(Number(this.view.params.page)) - 1 || 0);
  }

  /** @param {Row[]} rows @param {number} [total] It is given if the broker has searched, and the rows are one page. */
  show(rows, total) {
    [this.#rows, this.#total] = [rows, total];
    this.draw();
    return this.element;
  }

  /** @param {Record<string, string>} changes */
  #change(changes) {
    this.view.remember(changes);
    this.draw();
    this.options.onchange?.();
  }

  #found() {
    const [{ q = '', sort = '' }, { columns, name }] = [this.view.params, this.options];
    const order = columns.find(({ title }) => title === sort.replace(/^-/, ''))?.order ?? columns[0].order;
    const found = this.#rows.filter((row) => name(row).toLowerCase().includes(q.trim().toLowerCase()));
    if (!order) return found;
    found.sort((one, other) => {
      const [left, right] = [order(one), order(other)];
      return typeof left === 'number' ? left - Number(right) : NAMES.compare(left, String(right));
    });
    return sort.startsWith('-') ? found.reverse() : found;
  }

  /** @param {Column<Row>} column */
  #sorter({ title, kind, order }) {
    const { sort } = this.view.params;
    const [first, second] = kind?.includes('number') ? [`-${title}`, title] : [title, `-${title}`];
    const onclick = () => this.#change({ sort: sort === first ? second : first, page: '' });
    const direction = sort === title ? 'ascending' : sort === `-${title}` && 'descending';
    return (
      order &&
      h('th', { scope: 'col', class: kind, 'aria-sort': direction }, h('button', { type: 'button', onclick }, title))
    );
  }

  draw() {
    const [{ label, columns, none }, found] = [this.options, this.#total === undefined ? this.#found() : null];
    const total = this.#total ?? found?.length ?? 0;
    const last = Math.max(0, Math.ceil(total / PAGE_ROWS) - 1);
    const page = Math.min(this.page, last);
    this.visible = found?.slice(page * PAGE_ROWS, (page + 1) * PAGE_ROWS) ?? this.#rows;
    if (!total)
      return update(this.#body, this.view.params.q ? empty('Nothing matches.', 'Try a shorter search.') : none());
    const turn = (/** @type {string} */ text, /** @type {number} */ to) =>
      h(
        'button',
        { type: 'button', disabled: to < 0 || to > last, onclick: () => this.#change({ page: String(to + 1) }) },
        text,
      );
    const range = `${count(page * PAGE_ROWS + 1)} to ${count(Math.min(total, (page + 1) * PAGE_ROWS))} of ${count(total)}`;
    update(this.#body, [
      table(label, columns, this.visible, (column) => this.#sorter(column)),
      last > 0 && h('footer', {}, h('span', {}, range), turn('Previous', page - 1), turn('Next', page + 1)),
    ]);
  }
}
