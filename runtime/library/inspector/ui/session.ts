/**
 * The browser's session. It is stored in sessionStorage, because browsers would send a cookie to
 * every port on this host. Tabs with the same origin share it over a BroadcastChannel, so that
 * links can open in a new tab.
 */
import { signal } from '@preact/signals';
import type { ComponentChild } from 'preact';
import { FOLLOW_KEY_HEADER, LIVE_PROTOCOL, RUN_HEADER, protocolsOf } from './session-protocols.ts';

const KEY = 'mesh-session';
/** The storage key of the token that opened the session. */
const TOKEN_KEY = 'mesh-token';
/**
 * How long to wait for another tab's session before asking for a link. A later reply is still
 * accepted.
 */
const OTHER_TABS_MS = 500;

/** A way to log in that replaces the one-time token. The browser sends its session as a cookie. */
export interface Login {
  /** Keeps `session` up to date, and resolves once there is one. */
  readonly enter: () => Promise<void>;
  /** Returns whether the user is still logged in, or undefined if the server does not respond. */
  readonly refresh: () => Promise<boolean | undefined>;
  /** Shown while there is no session. */
  readonly page: () => ComponentChild;
}

export const login = signal<Login | undefined>(undefined);

/** Undefined while the session is being looked up, and null if there is none. */
export const session = signal<string | null | undefined>(undefined);

/** Opens a session with the script's next run. It is never stored or sent. See `../follow.ts`. */
let followKey: string | null = null;
/** The ID of the run that the session belongs to. */
export const run = signal<string | null>(null);

const tabs = new BroadcastChannel(KEY);
const entered = Promise.withResolvers<void>();

/**
 * Opens a session with the token in the URL, or reuses an existing session. Resolves once there is
 * one.
 */
export function enter(): Promise<void> {
  if (login.value) return login.value.enter();
  tabs.addEventListener('message', ({ data }) => {
    const given = data as string | null;
    if (given !== null) void adopt(given);
    else if (typeof session.value === 'string') broadcast(session.value);
  });
  void find();
  return entered.promise;
}

/** Broadcasts a session, or null to request one. */
function broadcast(message: string | null): void {
  // oxlint-disable-next-line unicorn/require-post-message-target-origin -- a BroadcastChannel is same-origin
  tabs.postMessage(message);
}

async function find(): Promise<void> {
  await redeem();
  const known = sessionStorage.getItem(KEY);
  if (known !== null && (await adopt(known))) {
    broadcast(known);
    return;
  }
  broadcast(null);
  setTimeout(() => (session.value ??= null), OTHER_TABS_MS);
}

/**
 * Exchanges the token for a session. The id is stored first, so that a reload during the request
 * can reuse it. Each token gets a new id, because another process on this port may have seen the
 * old one.
 */
async function redeem(): Promise<void> {
  const token = new URLSearchParams(location.search).get('token');
  if (token === null) return;
  if (sessionStorage.getItem(TOKEN_KEY) !== token) {
    sessionStorage.setItem(KEY, randomText());
    sessionStorage.setItem(TOKEN_KEY, token);
  }
  const headers = { Authorization: `Bearer ${sessionStorage.getItem(KEY) ?? ''}` };
  await fetch('/api/session', { method: 'POST', headers, body: token, keepalive: true });
  history.replaceState(null, '', `${location.pathname}${location.hash}`);
}

/** Returns 32 random bytes in hex. */
const randomText = (): string => hex(crypto.getRandomValues(new Uint8Array(32)));

const hex = (bytes: Uint8Array): string =>
  Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');

async function adopt(given: string): Promise<boolean> {
  if (given !== session.value && !(await isValid(given))) return false;
  sessionStorage.setItem(KEY, given);
  session.value = given;
  entered.resolve();
  return true;
}

const askAbout = (id: string, init?: RequestInit): Promise<Response> =>
  fetch('/api/session', { ...init, headers: { Authorization: `Bearer ${id}` } });

/** Returns whether the server accepts the session. A restarted server does not. */
async function isValid(given: string): Promise<boolean> {
  const { ok, headers } = await askAbout(given);
  if (!ok) return false;
  // Whatever listens on the port later cannot replace the key.
  followKey ??= headers.get(FOLLOW_KEY_HEADER);
  run.value = headers.get(RUN_HEADER);
  return true;
}

export const followsRestarts = (): boolean => followKey !== null && isSecureContext;

/** Opens a new session if the server is a later run of the same script. */
async function followRestart(): Promise<boolean> {
  const next = (await askAbout('')).headers.get(RUN_HEADER);
  if (next === null || followKey === null) return false;
  const [id, encoder] = [randomText(), new TextEncoder()];
  const algorithm = { name: 'HMAC', hash: 'SHA-256' };
  const key = await crypto.subtle.importKey('raw', encoder.encode(followKey), algorithm, false, [
    'sign',
  ]);
  const token = await crypto.subtle.sign('HMAC', key, encoder.encode(next + id));
  const { ok } = await askAbout(id, { method: 'POST', body: hex(new Uint8Array(token)) });
  return ok && adopt(id);
}

/** Returns whether the current session is valid, or undefined if the server does not respond. */
export async function isAccepted(): Promise<boolean | undefined> {
  const method = login.peek();
  if (method) return method.refresh();
  try {
    return (await isValid(session.value ?? '')) || (followsRestarts() && (await followRestart()));
  } catch {
    // The server is unreachable, so the session may still be valid.
    return undefined;
  }
}

/** Calls `fetch` with the session's credentials. */
export async function request(path: string, init: RequestInit = {}): Promise<Response> {
  const method = login.peek();
  if (method) {
    const response = await fetch(path, init);
    if (response.status === 401) await method.refresh();
    return response;
  }
  const headers = new Headers(init.headers);
  headers.set('Authorization', `Bearer ${session.value ?? ''}`);
  return fetch(path, { ...init, headers });
}

/** Opens a WebSocket to this server with the session's credentials. */
export const openSocket = (path: string): WebSocket =>
  new WebSocket(
    `${location.protocol === 'https:' ? 'wss' : 'ws'}://${location.host}${path}`,
    login.peek() ? [LIVE_PROTOCOL] : protocolsOf(session.value ?? ''),
  );
