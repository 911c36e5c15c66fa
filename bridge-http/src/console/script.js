// Shows the page that the URL names. All requests use relative URLs, so the console works under a proxy's prefix.

import { request } from './lib/api.js';
import { byId, h } from './lib/dom.js';
import { View, href } from './lib/view.js';
import { empty, heading } from './lib/widgets.js';
import { accessPage } from './pages/access.js';
import { devicesPage } from './pages/devices.js';
import { edgesPage } from './pages/edges.js';
import { groupPage } from './pages/group.js';
import { groupsPage } from './pages/groups.js';
import { mirrorsPage } from './pages/mirrors.js';
import { mqttPage } from './pages/mqtt.js';
import { overviewPage } from './pages/overview.js';
import { routesPage } from './pages/routes.js';
import { tablesPage } from './pages/tables.js';
import { tenantsPage } from './pages/tenants.js';
import { topicPage } from './pages/topic.js';
import { topicsPage } from './pages/topics.js';

/** @typedef {(view: View) => import('./lib/dom.js').Content} Page */

/** The page of each section, and the page for one of its items. @type {Map<string, Page[]>} */
const PAGES = new Map([
  ['', [overviewPage]],
  ['topics', [topicsPage, topicPage]],
  ['groups', [groupsPage, groupPage]],
  ['routes', [routesPage]],
  ['tables', [tablesPage]],
  ['mirrors', [mirrorsPage]],
['edges', [edgesPage]],
  ['mqtt', [mqttPage]],
  ['devices', [tenantsPage, devicesPage]],
  ['access', [accessPage]],
]);

/** @type {Page} */
const missingPage = () => [heading('Not found'), empty('The console has no such page.', 'Choose one from the menu.')];

/** @type {View | undefined} */
let current;

function show() {
  // Release 0.1.0 links to a topic as #NAME.
  if (/^#[^/]/.test(location.hash)) history.replaceState(null, '', href('topics', location.hash.slice(1)));
  const [previous, view, focused] = [current, new View(location.hash), document.activeElement?.id];
  previous?.close();
  current = view;
  document.querySelector('dialog')?.close();
  const page = PAGES.get(view.section)?.[view.name ? 1 : 0] ?? missingPage;
  byId('main').replaceChildren(h('div', { class: 'stack' }, page(view)));
  for (const link of document.querySelectorAll('.side nav a')) {
    link.setAttribute('aria-current', String(link.getAttribute('href') === href(view.section) && 'page'));
  }
  const title = document.querySelector('h1');
  document.title = `${title?.textContent} · Tidemark`;
  const isSamePage = previous?.section === view.section && previous.name === view.name;
  if (previous) ((isSamePage && focused && document.getElementById(focused)) || title)?.focus();
}

function offerThemes() {
  const root = document.documentElement.dataset;
  const choose = (/** @type {string} */ theme) => {
    root.theme = theme;
    byId('theme').textContent = theme === 'dark' ? 'Light theme' : 'Dark theme';
  };
  choose(matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light');
  byId('theme').onclick = () => {
    choose(root.theme === 'dark' ? 'light' : 'dark');
    localStorage.setItem('tidemark-theme', String(root.theme));
  };
  choose(localStorage.getItem('tidemark-theme') ?? String(root.theme));
}

async function showUser() {
  /** @type {{principal?: string, logins: boolean, version?: string}} */
  const session = await request('v1/admin/session').catch((error) => ({ logins: error.status === 401 }));
  const name = session.principal?.replace(/^User:(ANONYMOUS$)?/, '');
  if (session.logins) byId('user').append(name || h('a', { href: 'login' }, 'Log in'));
  if (session.version) byId('version').append(`· ${session.version}`);
}

addEventListener('hashchange', show);
show();
showUser();
// This comes last, because a browser that forbids storage throws an error.
offerThemes();
