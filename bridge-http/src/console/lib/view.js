// The state of the page that is shown. It lives in the URL, as #/SECTION/NAME?PARAMETERS.

import { isTemporary, path, request, withQuery } from './api.js';
import { h, update } from './dom.js';
import { failure } from './widgets.js';

/** @import {Options, Query} from './api.js' */
/** @import {Content} from './dom.js' */

/** @param {string} section @param {string} [name] @param {Query} [query] */
export const href = (section, name, query) => withQuery(name ? path`#/${section}/${name}` : path`#/${section}`, query);

/** @param {string} text */
function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

export class View {
  #closing = new AbortController();
  /** @type {Set<() => void>} */
  #sleepers = new Set();
  #refreshes = 0;

  /** @param {string} hash */
  constructor(hash) {
    const [, section = '', name = '', query = ''] = hash.match(/^#\/([^/?]*)\/?([^?]*)(.*)$/) ?? [];
    this.section = section;
    this.name = decoded(name);
    /** @type {Record<string, string | undefined>} */
    this.params = Object.fromEntries(new URLSearchParams(query));
  }

  get isOpen() {
    return !this.#closing.signal.aborted;
  }

  /** Cancels the requests and the refreshes. */
  close() {
    this.#closing.abort();
    this.refresh();
  }

  /** Returns the URL of this page with other parameters. @param {Query} changes */
  link(changes) {
    return href(this.section, this.name, { ...this.params, ...changes });
  }

  /** Shows the page again with other parameters. @param {Query} changes */
  go(changes) {
    history.pushState(null, '', this.link(changes));
    dispatchEvent(new Event('hashchange'));
  }

  /** Puts parameters into the URL that the page applies by itself. @param {Record<string, string>} changes */
  remember(changes) {
    Object.assign(this.params, changes);
    history.replaceState(null, '', this.link({}));
  }

  /** Sends a request that ends with the view. @param {string} address @param {Options} [options] */
  request(address, options) {
    return request(address, { signal: this.#closing.signal, ...options });
  }

  /** Makes all regions load again now. */
  refresh() {
    this.#refreshes++;
    for (const wake of this.#sleepers) wake();
  }

  /** Waits for some time or for a refresh, and while the page is hidden. @param {number} ms */
  async sleep(ms) {
    for (let hasWoken = false; this.isOpen && (!hasWoken || document.hidden); hasWoken = true) {
      await new Promise((resolve) => {
        const wake = () => resolve(this.#sleepers.delete(wake));
        this.#sleepers.add(wake);
        if (Number.isFinite(ms) || hasWoken) setTimeout(wake, hasWoken ? 1000 : ms);
      });
    }
  }

  /**
   * Returns an element that keeps loading its content. A slow load is repeated less often.
   * @param {(show: (content: Content) => void) => Promise<Content>} load It can show partial results.
   * @param {number | (() => number)} everyMs A function decides the pause by itself.
   */
  region(load, everyMs = 3000, kind = 'stack') {
    const [problem, content] = [
      h('div', { role: 'alert' }),
      h('div', { class: kind }, h('p', { class: 'loading' }, 'Loading…')),
    ];
    const run = async () => {
      for (let hasLoaded = false; this.isOpen;) {
        const [began, refreshes] = [performance.now(), this.#refreshes];
        let pause = 3000;
        try {
          update(content, await load((partial) => hasLoaded || update(content, partial)));
          update(problem, null);
          [hasLoaded, pause] = [
            true,
            typeof everyMs === 'function' ? everyMs() : Math.max(everyMs, 4 * (performance.now() - began)),
          ];
        } catch (error) {
          // A refused request is not repeated, because each one would be a line in the audit log.
          if (!isTemporary(error)) [hasLoaded, pause] = [false, Infinity];
          update(problem, failure(error, hasLoaded && 'What you see below is out of date, and the page keeps trying.'));
          if (!hasLoaded) update(content, null);
        }
        if (refreshes === this.#refreshes) await this.sleep(pause);
      }
    };
    run();
    return h('div', { class: 'stack region', 'data-own': true }, problem, content);
  }
}
