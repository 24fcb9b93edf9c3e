/**
 * Login for a dashboard on its own hostname, with a one-time link or a passkey. The session is an
 * HttpOnly cookie, so this module only knows which user is logged in.
 */
import { signal } from '@preact/signals';
import type { LoggedIn } from '../views.types.ts';

/** Whether this dashboard uses logins. If not, it is opened with a URL from `mesh inspect`. */
export const hasLogins = document.querySelector('meta[name=logins]') !== null;
/** The current user: null if logged out, undefined until the server has responded. */
export const account = signal<LoggedIn | null | undefined>(undefined);
/** The reason why the user is logged out, if there is one to show. */
export const loginFault = signal<string | null>(null);

/** The token of a login link is in the URL fragment, which browsers do not send to servers. */
const LINK = /^#login=([\w-]+)$/;

export const canUsePasskeys =
  hasLogins && typeof globalThis.PublicKeyCredential?.parseRequestOptionsFromJSON === 'function';

/** Logs in with the link in the URL, or looks up the existing session. */
export async function findAccount(): Promise<void> {
  // Opening a link in a tab that already shows the dashboard only changes the fragment.
  addEventListener('hashchange', () => {
    if (LINK.test(location.hash)) location.reload();
  });
  const [, link] = LINK.exec(location.hash) ?? [];
  let fault: string | null = null;
  if (link !== undefined) {
    history.replaceState(null, '', location.pathname);
    fault = await logIn({ link });
    if (fault === null) return;
  }
  await refreshAccount();
  // Reopening a used link is not an error if the user is already logged in.
  if (!account.value) loginFault.value = fault;
}

/** Returns whether a user is logged in, or undefined if the server does not respond. */
export async function refreshAccount(): Promise<boolean | undefined> {
  try {
    const response = await fetch('/api/session');
    if (!response.ok) return undefined;
    const found = (await response.json()) as LoggedIn | null;
    if (account.value && found === null) loginFault.value = 'Your session has expired.';
    account.value = found;
    return found !== null;
  } catch {
    // The server is unreachable, so the session may still be valid.
    return undefined;
  }
}

/** Returns an error message, or null on success. */
async function logIn(body: object): Promise<string | null> {
  const response = await post('/api/session', body);
  if (!response.ok) return faultOf(response);
  loginFault.value = null;
  account.value = (await response.json()) as LoggedIn;
  return null;
}

const post = (path: string, body: object = {}): Promise<Response> =>
  fetch(path, {
    method: 'POST',
    headers: { 'Content-Type': 'application/json' },
    body: JSON.stringify(body),
  });

async function faultOf(response: Response): Promise<string> {
  try {
    const { error } = (await response.json()) as { readonly error: { readonly message: string } };
    return error.message;
  } catch {
    // The response is not from the dashboard server, for example during a restart of the mesh.
    return `The server responded with status ${response.status}.`;
  }
}

/** Logs in with a passkey that the browser has for this host. */
export async function logInByPasskey(): Promise<void> {
  loginFault.value = null;
  loginFault.value = await withPasskey(async () => {
    const options = (await (await post('/api/session/challenge')).json()) as never;
    const publicKey = PublicKeyCredential.parseRequestOptionsFromJSON(options);
    const passkey = (await navigator.credentials.get({ publicKey })) as PublicKeyCredential;
    return logIn({ passkey: passkey.toJSON() });
  });
}

/** Registers a passkey for future logins. Returns an error message, or null on success. */
export const addPasskey = (): Promise<string | null> =>
  withPasskey(async () => {
    const options = (await (await post('/api/passkeys/challenge')).json()) as never;
    const publicKey = PublicKeyCredential.parseCreationOptionsFromJSON(options);
    const passkey = (await navigator.credentials.create({ publicKey })) as PublicKeyCredential;
    const response = await post('/api/passkeys', { passkey: passkey.toJSON() });
    if (!response.ok) return faultOf(response);
    account.value = (await response.json()) as LoggedIn;
    return null;
  });

async function withPasskey(work: () => Promise<string | null>): Promise<string | null> {
  try {
    return await work();
  } catch (error) {
    const { name } = error as Error;
    if (name === 'InvalidStateError') return 'This device already has a passkey for your account.';
    // Browsers report a timeout, a missing passkey and a cancellation with the same error.
    if (name === 'NotAllowedError')
      return 'The passkey prompt was cancelled or timed out, or no passkey was found.';
    return 'The passkey could not be used. Try again.';
  }
}

export async function removePasskey(id: string): Promise<void> {
  const response = await fetch(`/api/passkeys/${encodeURIComponent(id)}`, { method: 'DELETE' });
  if (response.ok) account.value = (await response.json()) as LoggedIn;
}

export async function logOut(): Promise<void> {
  await fetch('/api/session', { method: 'DELETE' });
  loginFault.value = null;
  account.value = null;
}
