// Sends requests to the bridge. The browser adds the user's own credentials.

import { sentence } from './format.js';
import { parse } from './json.js';

/** @typedef {Record<string, string | number | null | undefined>} Query */
/** @typedef {RequestInit & {query?: Query, json?: object}} Options */

export class RequestError extends Error {
  /** @param {number} status 0 means that no response has come. @param {string} detail */
  constructor(status, detail) {
    super(sentence(detail));
    this.status = status;
  }
}

/** A tag for template strings that encodes each name. @param {TemplateStringsArray} parts @param {string[]} names */
export const path = (parts, ...names) => String.raw(parts, ...names.map(encodeURIComponent));

/** Leaves out the empty parameters. @param {string} address @param {Query} [query] */
export function withQuery(address, query = {}) {
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    value || value === 0 ? [path`${name}=${String(value)}`] : [],
  );
  return pairs.length ? `${address}?${pairs.join('&')}` : address;
}

/** Returns a successful response. @param {string} address @param {Options} [options] */
export async function send(address, { query, json, ...options } = {}) {
  const body = json && { method: 'POST', body: JSON.stringify(json), headers: { 'Content-Type': 'application/json' } };
  const url = new URL(withQuery(address, query), location.origin + location.pathname);
  const response = await fetch(url, { ...body, ...options }).catch((error) => {
    throw error instanceof TypeError ? new RequestError(0, 'the broker cannot be reached') : error;
  });
  if (response.ok) return response;
  const problem = await response.json().catch(() => null);
  throw new RequestError(
    response.status,
    problem?.detail ?? problem?.error ?? `the request has failed with status ${response.status}`,
  );
}

/** Returns the JSON of a response, or null. @param {string} address @param {Options} [options] */
export const request = async (address, options) => parse((await (await send(address, options)).text()) || 'null');

/** Whether waiting may help. @param {unknown} error */
export const isTemporary = (error) =>
  !(error instanceof RequestError) || !error.status || error.status === 429 || error.status >= 500;

/** Returns a handler that turns one status into null. @param {number} status */
export const nullFor = (status) => (/** @type {unknown} */ error) => {
  if (error instanceof RequestError && error.status === status) return null;
  throw error;
};
