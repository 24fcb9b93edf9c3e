/** The application of a history: its machine, its users and what they may see. */
import { assign, createMachine } from 'xstate';
import { z } from 'zod';

export const PATH = 'quiz/1';
/** `allow` never admits this user. */
export const OUTSIDER = 'eve';

let requests = 0;

/** The shapes of a user. `identity` is what makes two of them the same for presence. */
export const USER_KINDS = {
  string: { create: (who) => who, identity: String },
  id: { create: (who, role) => ({ id: who, role }), identity: ({ id }) => id },
  token: {
    create: (who, role) => ({ sub: who, role, request: requests++ }),
    identity: ({ sub }) => sub,
  },
  number: { create: (who) => Number.parseInt(who, 36), identity: String },
  row: {
    create: (who, role) => ({ userId: who, role, seenAt: new Date(requests++), team: undefined }),
    identity: ({ userId }) => userId,
  },
  named: { create: (who, role) => ({ username: who, role }), identity: JSON.stringify },
};

export function nameOf(user): string {
  if (typeof user !== 'object') return user.toString(36);
  return user.id ?? user.sub ?? user.userId ?? user.username;
}

const isLastToLeave = ({ context: { visits } }) =>
  visits.reduce((sum, { isJoin }) => sum + (isJoin ? 1 : -1), 0) === 1;

/** What sessions and queries return for a visitor who is not signed in. */
export const NOBODIES = [undefined, null, [], {}, { userId: null }];

const append = (field, itemOf) => ({
  actions: assign({
    [field]: ({ context, event, self }) => [...context[field], itemOf(event, self.getSnapshot())],
  }),
});

export const CONTEXT = { answers: [], visits: [], banned: OUTSIDER };

export const machine = createMachine(
  {
    id: 'quiz',
    context: ({ input }) => input?.kept ?? CONTEXT,
    initial: 'asking',
    states: {
      asking: { on: { next: 'reveal' } },
      reveal: { tags: 'public', on: { next: 'asking' } },
      over: { type: 'final' },
    },
    on: {
      answer: append('answers', ({ token, user, ...rest }, met) => ({
        token,
        by: nameOf(user),
        ...(!mayPlay(met.context, user, met.hasTag('public')) && { isForbidden: true }),
        ...(Reflect.ownKeys(rest).length > 1 && { isMarked: true }),
      })),
      'mesh.joined': append('visits', ({ user }) => ({ isJoin: true, user })),
      'mesh.left': [
        { guard: 'endsWithLeave', target: '.over' },
        append('visits', ({ user }) => ({ isJoin: false, user })),
      ],
      ban: { actions: assign({ banned: ({ event }) => event.name }) },
      finish: '.over',
      crash: {
        actions: assign(() => {
          throw new Error('The event crashes the actor.');
        }),
      },
    },
  },
  { guards: { endsWithLeave: () => false } },
);

export const endsWhenEmpty = machine.provide({ guards: { endsWithLeave: isLastToLeave } });

export const beginAnew = ({ snapshot }) => ({ kept: snapshot.context });

export const EVENTS = {
  answer: z.object({ token: z.string() }),
  next: z.object({}),
  crash: z.object({}),
  ignored: z.object({}),
};

/** Values whose items move, disappear and change their type. */
function boardOf(answers) {
  const ranking = [...Map.groupBy(answers, ({ by }) => by)].toSorted(
    ([, a], [, b]) => b.length - a.length,
  );
  const latest = answers.slice(-9).toReversed();
  return {
    scores: new Map(ranking.map(([name, { length }]) => [name, { length }])),
    odd: new Set(ranking.filter(([, { length }]) => length % 2).map(([name]) => name)),
    byToken: Object.fromEntries(latest.slice(0, 3).map(({ token, by }) => [token, by])),
    latest,
    ticker: latest
      .map(({ token }) => String.fromCodePoint(0x1f600 + token.length) + token)
      .join('\n'),
    leader: [null, ranking[0]?.[0], ranking.map(([name]) => name), {}][answers.length % 4],
  };
}

/** `isReveal` is undefined in a history whose servers do not all pass the state. */
export const viewOf = ({ answers }, user, isReveal, { padding, hasBoard } = {}) => ({
  me: `${nameOf(user)} ${user.role}`,
  tokens: answers.map(({ token }) => token),
  mine: answers.filter(({ by }) => by === nameOf(user)).length,
  solution: isReveal ? 42 : null,
  padding,
  ...(hasBoard && { board: boardOf(answers) }),
});

export const mayPlay = ({ banned }, user, isReveal) =>
  nameOf(user) !== OUTSIDER && (nameOf(user) !== banned || Boolean(isReveal));

/** Changes to a context in place. */
export const EDITS = {
  // oxlint-disable-next-line unicorn/no-array-reverse -- The change in place is what is tested.
  reverses: ({ answers }) => answers.reverse(),
  removes: ({ answers }) => answers.pop(),
  redacts: ({ answers }) => answers.forEach((answer) => Reflect.deleteProperty(answer, 'by')),
  bans: (context) => (context.banned = 'cat'),
};
