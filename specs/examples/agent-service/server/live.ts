/** What browsers may see of the actors, and what they may send. The page imports these types. */
import { expose, type TreeOf } from 'mycelium-actors';
import { z } from 'zod';
import { TOKENS_PER_DAY } from '../actors/account.machine.ts';
import type { desk } from '../actors/tree.ts';
import type { Users } from './users.ts';

/** An open stream outlives its session by at most this long. */
const RECHECK_MS = 60_000;

export type Desk = TreeOf<typeof desk>;
export type Accounts = ReturnType<typeof exposeAccounts>;
export type Runs = ReturnType<typeof exposeRuns>;

export const exposeAccounts = (tree: Desk) =>
  expose(tree, 'desk/account', {
    events: {},
    view: ({ runs, spent, reserved }) => ({
      runs,
      spent,
      reserved: Object.values(reserved).reduce((sum, tokens) => sum + tokens, 0),
      budget: TOKENS_PER_DAY,
    }),
    recheckMs: RECHECK_MS,
  });

export const exposeRuns = (tree: Desk, users: Users) =>
  expose(tree, 'desk/run', {
    allow: ({ owner, guests }, user) => user === owner || guests.includes(user),
    events: {
      prompt: z.object({ text: z.string().trim().min(1).max(8000) }),
      decide: z.object({ position: z.int(), isApproved: z.boolean() }),
      cancel: z.object({}),
      share: z.object({
        guest: z
          .string()
          .toLowerCase()
          .refine((name) => users.has(name), 'Nobody has this name.'),
      }),
      unshare: z.object({ guest: z.string() }),
    },
    view: ({ title, owner, guests, online, transcript, draft, call }, user) => ({
      title,
      owner,
      guests,
      online,
      transcript,
      draft,
      call,
      isOwner: user === owner,
    }),
    presence: true,
    recheckMs: RECHECK_MS,
  });
