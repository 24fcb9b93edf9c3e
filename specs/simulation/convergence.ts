/** What must be everywhere once all has been well for long enough. */
import { isAlive, type Envelope } from '../../machines/gossip/envelope.ts';
import { short, type Oracle, type Watched } from './oracle.ts';

/** A direct message that somebody has sent. */
export interface Direct {
  readonly from: Watched;
  readonly to: Watched;
  readonly envelope: Envelope;
}

/** A public message whose author was told that it is kept. */
export interface Post {
  readonly from: Watched;
  /** In base64; no two are the same. */
  readonly body: string;
  readonly endsAtMs: number;
}

/** What tells whether somebody lacks what he must have. */
export interface AtTheEnd {
  readonly peers: readonly Watched[];
  readonly posts: readonly Post[];
  readonly directs: readonly Direct[];
  /** Whose database was lost: what only it had is gone. */
  readonly wiped: ReadonlySet<string>;
  /** What the relay threw away or changed. */
  readonly lost: ReadonlySet<string>;
  readonly oracle: Oracle;
  readonly nowMs: number;
}

/** Messages that end so soon may be gone at one peer, whose clock is ahead, and not yet at another. */
const SOON_MS = 10 * 60_000;

/** One line for each message that somebody lacks; every honest peer has every public one that any has. */
export function missingAtTheEnd(world: AtTheEnd): readonly string[] {
  const honest = world.peers.filter(({ isHonest }) => isHonest);
  const all = new Set<string>();
  for (const { disk } of honest)
    for (const [id, { envelope }] of disk.messages)
      if (envelope.header.kind === 'public' && isAlive(envelope.header, world.nowMs + SOON_MS))
        all.add(id);
  const missing: string[] = [];
  for (const { disk, name } of honest) {
    const bodies = bodiesOn(disk);
    for (const { from, body, endsAtMs } of world.posts)
      if (endsAtMs > world.nowMs + SOON_MS && !bodies.has(body))
        missing.push(`${name} lacks ${textOf(body)} of ${from.name} at the end`);
    for (const id of all)
      if (!disk.messages.has(id)) missing.push(`${name} lacks ${short(id)} at the end`);
    for (const { envelope } of disk.quarantine.values())
      if (disk.keys.has(envelope.header.sender_id) && isGenuine(world, envelope))
        missing.push(`${name} has ${short(idOf(envelope))} and its key, unverified`);
  }
  for (const direct of world.directs)
    if (isOwed(world, direct) && !bodiesOn(direct.to.disk).has(direct.envelope.body))
      missing.push(
        `${direct.to.name} never got ${short(idOf(direct.envelope))} of ${direct.from.name}`,
      );
  return missing;
}

/** What was said, whatever became of its id: a message that is signed again has another one. */
export const bodiesOn = ({ messages }: Watched['disk']): ReadonlySet<string> =>
  new Set([...messages.values()].map(({ envelope }) => envelope.body));

export const textOf = (body: string): string => Buffer.from(body, 'base64').toString();

const idOf = ({ header }: Envelope): string => header.message_id;

const isGenuine = ({ oracle }: AtTheEnd, envelope: Envelope): boolean =>
  oracle.genuine.get(idOf(envelope))?.signature === envelope.signature;

function isOwed({ wiped, lost, oracle }: AtTheEnd, { from, to, envelope }: Direct): boolean {
  const isTrue = from.isHonest && to.isHonest;
  const isKept = !wiped.has(from.id) && !wiped.has(to.id);
  // By its body: it may have been signed again. A relay that says it has a message is believed.
  const isLost = [...lost].some((id) => oracle.genuine.get(id)?.body === envelope.body);
  return isTrue && isKept && to.disk.keys.has(from.id) && !isLost;
}
