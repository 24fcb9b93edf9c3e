/** The handshake of two peers, as a tap in front of their relay sees it. Each of them is a process of its own. */
import { createHash, createPublicKey, verify } from 'node:crypto';
import { expect, it } from 'vitest';
import { signedText } from '../../../runtime/gossip/envelope-crypto.ts';
import { peerProcesses } from '../../support/gossip/peer-process.ts';
import { until } from '../../support/until.ts';
import { exchangesOf } from '../../support/wire/http.ts';
import { tap } from '../../support/wire/tap.ts';

const DAY_MS = 86_400_000;
const idOf = (key: string) => createHash('sha256').update(Buffer.from(key, 'hex')).digest('hex');
const linesOf = (text: string) =>
  text
    .split('\n')
    .filter(Boolean)
    .map((line) => JSON.parse(line));

function isSignedBy(key: string, { header, signature }): boolean {
  const x = Buffer.from(key, 'hex').toString('base64url');
  const publicKey = createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' });
  return verify(null, Buffer.from(signedText(header)), publicKey, Buffer.from(signature, 'base64'));
}

/** Each meta message on its way to the relay and from it, in their order. One that is repeated counts once. */
function arrowsOf(connections, names: Record<string, string>) {
  const arrows = exchangesOf(connections)
    .flatMap(({ method, path, status, request, answer }) => {
      const line = `${method} ${path.replace(/[0-9a-f]{64}/, (id) => names[id] ?? id)} ${status}`;
      if (path === '/envelopes')
        return linesOf(request.body).map((one) => ({
          line,
          at: request.at,
          envelope: one.envelope ?? one,
        }));
      if (method !== 'GET' || status !== 200) return [];
      return linesOf(answer.body).map(({ envelope }) => ({ line, at: answer.at, envelope }));
    })
    .filter(({ envelope: { header } }) => header.kind === 'meta')
    .filter(({ envelope: { header } }) => names[header.sender_id] && names[header.recipient_id])
    .toSorted((one, other) => one.at - other.at)
    .map(({ line, envelope }) => {
      const body = JSON.parse(Buffer.from(envelope.body, 'base64').toString());
      const { sender_id: from, recipient_id: to } = envelope.header;
      return { arrow: `${line}: ${body.type} ${names[from]}→${names[to]}`, envelope, body };
    });
  const keys = arrows.map(({ arrow, body }) => `${body.session_id} ${arrow}`);
  const once = arrows.filter((_, at) => keys.indexOf(keys[at]) === at);
  return [...Map.groupBy(once, ({ body }) => body.session_id).values()];
}

it.each([
  ['by lists of ids', false],
  ['where both can reconcile sets', true],
])(
  'the gossip handshake is four messages, each posted and then fetched, %s',
  async (_, reconciles) => {
    let relayPort = 0;
    using wire = await tap(() => relayPort);
    const url = `http://127.0.0.1:${wire.port}`;
    await using mesh = await peerProcesses(1, 1, [url]);
    relayPort = Number(new URL(mesh.relayUrl).port);
    const [a, b, c] = await Promise.all(
      ['a', 'b', 'c'].map((name) => mesh.peer(name, [], { relay: [url], reconciles })),
    );
    const sessions = () => arrowsOf(wire.connections, { [idOf(a.key)]: 'A', [idOf(b.key)]: 'B' });

    // B has a post of C, whom A has never met, one of its own, and a direct message that is nobody else's business.
    await c.control.post({ text: 'of c' });
    await b.control.addPeer({ publicKey: c.key, name: 'c' });
    await b.control.post({ text: 'of b' });
    await b.control.send({ to: 'c', text: 'for c alone' });
    await until(async () => (await b.texts()).includes('of c'), 'B has the post of C');
    await c.stop();
    await a.control.addPeer({ publicKey: b.key, name: 'b' });
    const ask = async () => {
      const before = sessions().length;
      for await (const step of a.control.syncNow({}, AbortSignal.any([]))) if (step.isEnded) break;
      return sessions().slice(before);
    };
    await a.sync();
    await until(async () => (await a.texts()).length === 2, 'A has both posts');

    const [first, ...others] = sessions();
    expect(others).toEqual([]);
    expect(first.map(({ arrow }) => arrow)).toEqual([
      'POST /envelopes 202: message_request A→B',
      'GET /inbox/B 200: message_request A→B',
      'POST /envelopes 202: mesh_available B→A',
      'GET /inbox/A 200: mesh_available B→A',
      'POST /envelopes 202: mesh_request A→B',
      'GET /inbox/B 200: mesh_request A→B',
      'POST /envelopes 202: mesh_delivery B→A',
      'GET /inbox/A 200: mesh_delivery B→A',
    ]);
    const keys = { [idOf(a.key)]: a.key, [idOf(b.key)]: b.key };
    for (const { envelope, body } of first) {
      expect(body.peer_id).toBe(envelope.header.sender_id);
      expect(isSignedBy(keys[body.peer_id], envelope)).toBe(true);
    }
    const [request, , available, , wanted, , delivery] = first.map(({ body }) => body);
    expect(request.since_timestamp).toBeLessThanOrEqual(
      first[0].envelope.header.created_at - DAY_MS,
    );
    expect(available.since_timestamp).toBe(request.since_timestamp);
    const delivered = delivery.envelopes.map(({ header }) => header.message_id).toSorted();
    // Where both reconcile, the ids stand in the frame of that protocol.
    if (reconciles) for (const id of delivered) expect(available.reconcile).toContain(id);
    else expect(available.message_ids.toSorted()).toEqual(delivered);
    expect(wanted.message_ids.toSorted()).toEqual(delivered);
    expect(delivery.envelopes.map(({ body }) => atob(body)).toSorted()).toEqual(['of b', 'of c']);
    expect(delivery.sender_keys).toEqual({ [idOf(b.key)]: b.key, [idOf(c.key)]: c.key });
    expect((await a.control.messages({})).map(({ isVerified }) => isVerified)).toEqual([
      true,
      true,
    ]);

    // Within the interval nobody is asked again by a loop.
    await a.sync();
    expect(sessions()).toHaveLength(1);

    // Only what is missing is asked for.
    await b.control.post({ text: 'later' });
    const [second] = await ask();
    expect(second.map(({ arrow }) => arrow)).toEqual(first.map(({ arrow }) => arrow));
    expect(second[4].body.message_ids).toHaveLength(1);
    expect(second[6].body.envelopes.map(({ body }) => atob(body))).toEqual(['later']);

    // With nothing new it ends after two messages.
    const [third] = await ask();
    expect(third.map(({ arrow }) => arrow)).toEqual(first.slice(0, 4).map(({ arrow }) => arrow));
    expect(third[2].body.message_ids).toHaveLength(reconciles ? 0 : 3);
  },
);
