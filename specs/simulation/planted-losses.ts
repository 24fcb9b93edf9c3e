/** Defects by which messages are lost or late, in every part of a peer; see `planted-bugs.ts`. */
import type { Supervision } from '../../actors/gossip/ports/services.ts';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import type { Envelope } from '../../machines/gossip/envelope.ts';
import { QUARANTINE_PER_AUTHOR_MAX } from '../../machines/gossip/limits.ts';
import { inRelay, inStore, inVerifier, over, type PlantedBug } from './planted-bug.ts';
import { pairKey } from './peer-disk.ts';

const DAY_MS = 86_400_000;
const isOwn = ({ header }: Envelope, own: string): boolean => header.sender_id === own;

const inTree =
  (replace: (tree: Supervision) => Partial<Supervision>): PlantedBug['plant'] =>
  (ports) => ({ ...ports, tree: over(ports.tree, replace(ports.tree)) });

/** By what is wrong. */
export const PLANTED_LOSSES: readonly PlantedBug[] = [
  {
    name: 'loses every third post after it has promised to keep it',
    seed: 1,
    plant: inStore((store, _, { signer: { peerId } }) => {
      const isLost = (envelope: Envelope): boolean =>
        isOwn(envelope, peerId) && envelope.header.seq % 3 === 0;
      return {
        settle: (settlement) =>
          store.settle({
            ...settlement,
            verified: settlement.verified.filter(({ envelope }) => !isLost(envelope)),
          }),
        addOutgoing: async (envelope, recipients) => {
          if (!isLost(envelope)) await store.addOutgoing(envelope, recipients);
        },
      };
    }),
  },
  {
    name: 'sends a post to its first contact only',
    seed: 1,
    plant: inStore((store) => ({
      addOutgoing: (envelope, recipients) => store.addOutgoing(envelope, recipients.slice(0, 1)),
    })),
  },
  {
    name: 'does not hear that there is mail',
    seed: 1,
    plant: inRelay(() => ({ onWake: () => () => undefined })),
  },
  {
    name: 'reads its mail only when it is woken',
    seed: 1,
    plant: inRelay((relay) => {
      let isWoken = true;
      return {
        onWake: (listener) =>
          relay.onWake(() => {
            isWoken = true;
            listener();
          }),
        lease: async (max, signal) => {
          const items = isWoken ? await relay.lease(max, signal) : [];
          isWoken = items.length > 0;
          return items;
        },
      };
    }),
  },
  {
    name: 'gives up a message that the relay does not take now',
    seed: 1,
    plant: inStore((store) => ({
      settleOutgoing: (results) =>
        store.settleOutgoing(
          results.map((one) => (one.type === 'retry' ? { ...one, type: 'dead' } : one)),
        ),
    })),
  },
  {
    name: 'takes no answer of the relay for a yes',
    seed: 60,
    plant: inRelay((relay) => ({
      post: async (mail, signal) => {
        try {
          return await relay.post(mail, signal);
        } catch (error) {
          if (codeOf(error) !== 'MESH_ERR_RELAY_UNAVAILABLE') throw error;
          return mail.map(() => ({ type: 'accepted' }));
        }
      },
    })),
  },
  {
    name: 'waits for a day after a failure',
    seed: 1,
    plant: inStore((store) => ({
      resend: async () => 0,
      settleOutgoing: (results) =>
        store.settleOutgoing(
          results.map((one) =>
            one.type === 'retry' ? { ...one, dueAtMs: one.dueAtMs + DAY_MS } : one,
          ),
        ),
    })),
  },
  {
    name: 'removes messages by a clock that nobody has confirmed',
    seed: 21,
    plant: (ports) => ({
      ...ports,
      clock: over(ports.clock, { provenNow: () => ports.clock.now() }),
    }),
  },
  {
    name: 'removes messages before their end',
    seed: 1,
    plant: inStore((store) => ({
      prune: (nowMs, limit) => store.prune(nowMs + 7 * DAY_MS, limit),
    })),
  },
  {
    name: 'leaves its posts in the year in which its clock was',
    seed: 6,
    plant: inStore(() => ({ misdated: async () => [] })),
  },
  {
    name: 'signs with a clock that is an hour ahead',
    seed: 1,
    plant: (ports) => ({
      ...ports,
      signer: over(ports.signer, {
        sign: (draft) =>
          ports.signer.sign({ ...draft, createdAtMs: draft.createdAtMs + 3_600_000 }),
      }),
    }),
  },
  {
    name: 'loses the first message after each start',
    seed: 5,
    plant: inRelay((relay) => {
      let isFirst = true;
      return {
        lease: async (max, signal) => {
          const items = await relay.lease(max, signal);
          const [first] = items;
          if (!isFirst || first === undefined) return items;
          isFirst = false;
          await relay.ack([first.lease], signal);
          return items.slice(1);
        },
      };
    }),
  },
  {
    name: 'handles the first message of a batch and acknowledges all',
    seed: 1,
    plant: inRelay((relay) => ({
      lease: async (max, signal) => {
        const items = await relay.lease(max, signal);
        const rest = items.slice(1).map(({ lease }) => lease);
        if (rest.length > 0) await relay.ack(rest, signal);
        return items.slice(0, 1);
      },
    })),
  },
  {
    name: 'believes what waited for a key as soon as the key comes',
    seed: 2,
    plant: (ports, disk) =>
      inVerifier((verifier) => ({
        verify: async (checks, signal) => {
          const verdicts = await verifier.verify(checks, signal);
          return checks.map(
            ({ envelope: { header, signature } }, at) =>
              verdicts[at] === true || disk.quarantine.has(pairKey(header.message_id, signature)),
          );
        },
      }))(ports),
  },
  {
    name: 'refuses what is older than ten minutes',
    seed: 1,
    plant: inVerifier((verifier) => ({
      open: async (items, nowMs) =>
        (await verifier.open(items, nowMs)).map((one) =>
          one.ok && one.envelope.header.created_at < nowMs - 600_000
            ? { ok: false, code: 'MESH_ERR_ENVELOPE_EXPIRED' }
            : one,
        ),
    })),
  },
  {
    name: 'crashes when the quarantine of an author is full',
    seed: 2,
    plant: inStore((store) => ({
      settle: async (settlement) => {
        const result = await store.settle(settlement);
        if (!result.quarantined.includes('quarantineFull')) return result;
        throw new Error(`An author has more than ${QUARANTINE_PER_AUTHOR_MAX} messages.`);
      },
    })),
  },
  {
    name: 'finds in a comparison that nothing is missing',
    seed: 1,
    plant: (ports) => ({
      ...ports,
      reconciler:
        ports.reconciler &&
        over(ports.reconciler, { reconcile: async () => ({ need: [], next: null }) }),
    }),
  },
  {
    name: 'delivers every second of the messages that it is asked for',
    seed: 4,
    plant: inStore((store) => ({
      publicEnvelopes: async (ids, options) => {
        const found = await store.publicEnvelopes(ids, options);
        return { ...found, envelopes: found.envelopes.filter((_, at) => at % 2 === 1) };
      },
    })),
  },
  {
    name: 'starts nobody who answers',
    seed: 1,
    plant: inTree((tree) => ({
      startChild: async (path, spec) => {
        if (!path.endsWith('responders')) return tree.startChild(path, spec);
        return { ok: false, reason: 'max_children' };
      },
    })),
  },
  {
    name: 'hands no answer to the one who waits for it',
    seed: 1,
    plant: inTree((tree) => ({
      send: (path, event) => event.type !== 'delivery.received' && tree.send(path, event),
    })),
  },
  {
    name: 'asks only one of its contacts',
    seed: 1,
    plant: inStore((store) => ({ peers: async () => (await store.peers()).slice(0, 1) })),
  },
];
