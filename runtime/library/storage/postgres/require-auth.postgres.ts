/** Applies libpq's `require_auth`, which `pg` ignores: the server may use only the listed methods. */
import type { Client } from 'pg';

const METHODS = ['password', 'md5', 'gss', 'sspi', 'scram-sha-256', 'oauth', 'none'];
/** The server's requests that `pg` answers, by the name of their event. */
const METHOD_BY_REQUEST = {
  authenticationCleartextPassword: 'password',
  authenticationMD5Password: 'md5',
  authenticationSASL: 'scram-sha-256',
};

function allowedBy(setting: string): string[] {
  const entries = setting.split(',');
  const isNegated = entries.every((entry) => entry.startsWith('!'));
  const named = isNegated ? entries.map((entry) => entry.slice(1)) : entries;
  if (!named.every((method) => METHODS.includes(method)))
    throw new Error(
      `require_auth must list some of ${METHODS.join(', ')}, either all with a leading ! or all without`,
    );
  return METHODS.filter((method) => named.includes(method) !== isNegated);
}

/** Call this before connecting. The client then closes its connection instead of answering another method. */
export function requireAuth({ connection }: Client, setting: string): void {
  const allowed = allowedBy(setting);
  function check(method: string): void {
    if (allowed.includes(method)) return;
    // The rest of the packet must not complete the connection.
    connection.removeAllListeners('readyForQuery');
    connection.stream.destroy(
      new Error(`the server's authentication method is ${method}, but require_auth is ${setting}`),
    );
  }

  let completed = 'none';
  for (const [request, method] of Object.entries(METHOD_BY_REQUEST))
    connection.on(request, () => {
      check(method);
      if (method !== 'scram-sha-256') completed = method;
    });
  // With SCRAM, only the last message proves that the server knows the password.
  connection.on('authenticationSASLFinal', () => (completed = 'scram-sha-256'));
  for (const success of ['authenticationOk', 'readyForQuery'])
    connection.on(success, () => check(completed));
}
