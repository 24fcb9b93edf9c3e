/**
 * A program for `keyed.long.spec.ts`. Its arguments are the folder of a release, and a journal as JSON. It calls the
 * methods of its tree for its parent. However a token reaches an account, the account lists it.
 */
import { assign, createMachine, raise, sendParent, sendTo } from 'xstate';

const { keyed, postgresJournal, reply, startTree } = await import(
  `${process.argv[2]}/runtime/actors.ts`
);

const added = ({ event }) => ({ type: 'add', token: event.token });
const note = assign({ tokens: ({ context, event }) => [...context.tokens, event.token] });

/** It gives its own address to another actor, which only a process that knows such paths can answer. */
const clerk = createMachine({
  on: {
    forward: {
      actions: sendTo(
        ({ system }) => system.get('bank/echo/1'),
        ({ event, self }) => ({ type: 'echo', token: event.token, from: self }),
      ),
    },
    echoed: { actions: sendParent(added) },
  },
});

const echo = createMachine({
  id: 'echo',
  on: {
    echo: {
      actions: sendTo(
        ({ event }) => event.from,
        ({ event }) => ({ type: 'echoed', token: event.token }),
      ),
    },
  },
});

const account = createMachine({
  id: 'account',
  context: { tokens: [], terms: Array.from({ length: 200 }, (_, at) => `${at}`.padEnd(200)) },
  invoke: { id: 'clerk', src: 'clerk' },
  on: {
    add: { actions: note },
    ask: { actions: [note, reply(({ event }) => ({ type: 'noted', token: event.token }))] },
    later: { actions: raise(added, { delay: 500 }) },
    forward: { actions: sendTo('clerk', ({ event }) => event) },
  },
}).provide({ actors: { clerk } });

const bank = {
  id: 'bank',
  children: [
    keyed({ id: 'account', logic: account, resume: { from: 'snapshot', parts: true } }),
    keyed({ id: 'echo', logic: echo }),
  ],
};

const journal = JSON.parse(process.argv[3]);
const tree = await startTree(bank, {
  journal: journal.url ? postgresJournal(journal) : journal,
  logger: () => {},
}).catch(async ({ code }) => {
  await new Promise((resolve) => process.send({ id: 0, error: { code } }, resolve));
  process.exit(1);
});

process.on('disconnect', () => process.exit());
async function answer({ id, method, args }) {
  try {
    const result = await (method in tree.cluster ? tree.cluster : tree)[method](...args);
    process.send({ id, result });
  } catch ({ code, message }) {
    process.send({ id, error: { code, message } });
  }
}
process.on('message', (call) => void answer(call));
process.send({ id: 0 });
