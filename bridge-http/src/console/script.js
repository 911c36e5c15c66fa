// @ts-check
// The page uses only public routes, with relative URLs so that it works behind a proxy's prefix.
// Names and records reach the document through textContent only.

/**
 * @typedef {{partition: number, offset: number, timestamp: number, key: ?string, key_encoding: ?string,
 *   value: ?string, value_encoding: ?string}} StoredRecord
 */

const ROWS_MAX = 200;
const CHARACTERS_MAX = 2000;
const TOPICS_REFRESH_MS = 5000;

const element = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
const input = (/** @type {string} */ id) => /** @type {HTMLInputElement} */ (element(id));
const selectedTopic = () => location.hash.slice(1);
const recordsUrl = (/** @type {string} */ topic) => `v1/streams/${encodeURIComponent(topic)}/records`;
// With format=text, JSON values arrive as strings, so JavaScript cannot round their numbers.
const readUrl = (/** @type {string} */ query) => `${recordsUrl(selectedTopic())}?format=text&${query}`;
const formatTime = (/** @type {number} */ ms) => new Date(ms).toJSON()?.replace('T', ' ').slice(0, -1) ?? String(ms);

const slider = input('time');
const rows = element('records');
let view = new AbortController();
/** The timestamps at the two ends of the slider. */
let range = { first: Infinity, last: -Infinity };
let listedTopics = '';

/** @param {string} id @param {unknown} message */
function report(id, message) {
  if (message instanceof Error && message.name === 'AbortError') return;
  element(id).textContent = message instanceof Error ? message.message : String(message);
  element(id).classList.toggle('error', message instanceof Error);
}

/** Returns the JSON of a response, or null for 204. @param {string} url @param {RequestInit} [options] */
async function request(url, options) {
  const response = await fetch(url, options).catch((error) => {
    throw error instanceof TypeError ? new Error('The bridge cannot be reached.') : error;
  });
  if (response.ok) return response.status === 204 ? null : response.json();
  const problem = await response.json().catch(() => ({ detail: response.statusText }));
  throw new Error(`The request failed with status ${response.status}: ${problem.detail}`);
}

async function listTopics() {
  try {
    /** @type {{streams: {topic: string, internal: boolean}[]}} */
    const { streams } = await request('v1/streams');
    const names = streams.filter(({ internal }) => !internal).map(({ topic }) => topic);
    report('topics-status', names.length ? '' : 'There are no topics yet. Post a record to create one.');
    if (names.length && !selectedTopic()) location.replace(`#${names[0]}`);
    // An unchanged list stays in place, so that a link keeps the keyboard focus.
    if (listedTopics !== names.join()) element('topics').replaceChildren(...names.map(topicItem));
    listedTopics = names.join();
    for (const link of element('topics').querySelectorAll('a')) link.ariaCurrent = String(link.hash === location.hash);
  } catch (error) {
    report('topics-status', error);
  }
}

/** @param {string} name */
function topicItem(name) {
  const item = document.createElement('li');
  item.append(Object.assign(document.createElement('a'), { href: `#${name}`, textContent: name }));
  return item;
}

/** @param {?string} text @param {?string} encoding */
function formatBytes(text, encoding) {
  if (text === null) return '–';
  const shown = text.length > CHARACTERS_MAX ? `${text.slice(0, CHARACTERS_MAX)}…` : text;
  return encoding === 'base64' ? `(Base64) ${shown}` : shown;
}

/** @param {StoredRecord} record */
function recordRow({ timestamp, partition, offset, key, key_encoding, value, value_encoding }) {
  const row = document.createElement('tr');
  const bytes = [formatBytes(key, key_encoding), formatBytes(value, value_encoding)];
  for (const text of [formatTime(timestamp), partition, offset, ...bytes]) row.insertCell().textContent = String(text);
  return row;
}

/** @param {{detail: string}} missed */
function missedRow({ detail }) {
  const row = document.createElement('tr');
  Object.assign(row.insertCell(), { colSpan: 5, className: 'error', textContent: `Records are missing: ${detail}.` });
  return row;
}

/** @param {StoredRecord} record */
function extendRange({ timestamp }) {
  if (timestamp < 0) return;
  range = { first: Math.min(range.first, timestamp), last: Math.max(range.last, timestamp) };
  slider.disabled = false;
}

/** Cancels the requests of the current view, and returns the signal that will cancel those of the next one. */
function clearView() {
  view.abort();
  view = new AbortController();
  rows.replaceChildren();
  element('later').hidden = true;
  return view.signal;
}

async function showLive() {
  const signal = clearView();
  slider.value = slider.max;
  try {
    (await request(readUrl('offset=earliest&limit=1&missed=continue'), { signal }))?.records.forEach(extendRange);
  } catch (error) {
    return report('view-status', error);
  }
  const events = new EventSource(readUrl('tail=50&missed=continue'));
  signal.addEventListener('abort', () => events.close());
  events.onopen = () => report('view-status', 'Live: new records appear at the top.');
  events.onerror = () => {
    const next = events.readyState === EventSource.CLOSED ? 'Press Live to try again.' : 'The page is reconnecting.';
    report('view-status', new Error(`The connection was lost. ${next}`));
  };
  events.addEventListener('missed', ({ data }) => rows.prepend(...JSON.parse(data).missed.map(missedRow)));
  events.onmessage = ({ data }) => {
    const record = JSON.parse(data);
    extendRange(record);
    rows.prepend(recordRow(record));
    rows.children[ROWS_MAX]?.remove();
  };
}

/** Shows a page from a time on, or after a cursor. The cursor travels in the body, because it can be long.
 * @param {{timestamp?: number, cursor?: string}} position */
async function showPast({ timestamp, cursor }) {
  try {
    const query = `format=text&limit=${ROWS_MAX}&missed=continue${cursor ? '' : `&timestamp=${timestamp}`}`;
    const options = { method: 'POST', body: JSON.stringify({ cursor }), signal: clearView() };
    const page = await request(`${recordsUrl(selectedTopic())}:read?${query}`, options);
    rows.append(...(page.missed ?? []).map(missedRow));
    if (!page.records.length) return report('view-status', 'There are no records from this time on.');
    rows.append(...page.records.map(recordRow));
    report('view-status', `Records from ${formatTime(page.records[0].timestamp)} on, oldest first.`);
    element('later').hidden = page.up_to_date;
    element('later').onclick = () => showPast({ cursor: page.next_cursor });
  } catch (error) {
    report('view-status', error);
  }
}

function sliderTime() {
  return Math.round(range.first + ((range.last - range.first) * slider.valueAsNumber) / Number(slider.max));
}

function showSelectedTopic() {
  listTopics();
  clearView();
  element('view').hidden = !selectedTopic();
  if (!selectedTopic()) return;
  element('title').textContent = input('post-topic').value = selectedTopic();
  range = { first: Infinity, last: -Infinity };
  slider.disabled = true;
  showLive();
}

/** @param {string} text */
function contentTypeOf(text) {
  try {
    JSON.parse(text);
    return 'application/json';
  } catch {
    return 'text/plain; charset=utf-8';
  }
}

/** @param {SubmitEvent} event */
async function post(event) {
  event.preventDefault();
  const [topic, key, body] = ['post-topic', 'post-key', 'post-value'].map((id) => input(id).value);
  try {
    const headers = new Headers({ 'Content-Type': contentTypeOf(body) });
    if (key) headers.set('Record-Key', encodeURIComponent(key));
    const { partition, offset } = await request(recordsUrl(topic), { method: 'POST', headers, body });
    report('post-status', `The record is at offset ${offset} of partition ${partition}.`);
    location.hash = topic;
  } catch (error) {
    report('post-status', error);
  }
}

slider.oninput = () => report('view-status', `Release the slider to go to ${formatTime(sliderTime())}.`);
slider.onchange = () => (slider.value === slider.max ? showLive() : showPast({ timestamp: sliderTime() }));
element('live').onclick = showLive;
element('post').onsubmit = post;
addEventListener('hashchange', showSelectedTopic);
setInterval(() => document.hidden || listTopics(), TOPICS_REFRESH_MS);
showSelectedTopic();
