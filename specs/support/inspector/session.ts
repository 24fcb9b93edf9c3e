/** What a page does with the address that it was invited by. */
import { randomBytes } from 'node:crypto';
import { protocolsOf } from '../../../runtime/library/inspector/ui/session-protocols.ts';

/** The headers of a request that brings the session. */
export const bearer = (session: string) => ({ authorization: `Bearer ${session}` });

/** The same of an upgrade to a WebSocket. */
export const offered = (session: string) => ({
  'sec-websocket-protocol': protocolsOf(session).join(', '),
});

const newSession = (): string => randomBytes(32).toString('hex');

/** The answer to whoever wants to open a session with the token of that address. */
export function redeem(invitation: string, session = newSession()): Promise<Response> {
  const { origin, searchParams } = new URL(invitation);
  const body = searchParams.get('token') ?? '';
  return fetch(`${origin}/api/session`, { method: 'POST', headers: bearer(session), body });
}

/** A session that the address was good for. */
export async function sessionOf(invitation: string): Promise<string> {
  const session = newSession();
  const { status } = await redeem(invitation, session);
  if (status !== 204) throw new Error(`The invitation was refused: ${status}.`);
  return session;
}
