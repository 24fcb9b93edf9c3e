/** What the effects of a stored actor see after their commit, and when their delay causes a warning. */
import { describe, expect, it } from 'vitest';
import { forwardTo, fromCallback, sendParent, sendTo, toPromise, waitFor } from 'xstate';
import { ACTOR, log, machineOf, releases } from '../../support/durable/family.ts';

const orderOf = (onPay, config = {}) =>
  machineOf({
    initial: 'open',
    states: {
      open: { on: { pay: { target: 'paid', actions: onPay } } },
      paid: { on: { ship: 'shipped' } },
      shipped: config,
    },
    output: 'result',
  });

describe.each(['durable', 'keyed'])('in a %s actor', (kind) => {
  /** Sends the events together, and returns the warnings. */
  async function run(logic, ...types: string[]): Promise<string[]> {
    const warnings = [];
    const logger = ({ level, message }) => void (level === 'warn' && warnings.push(message));
    await using app = releases(kind, { logger, warnsOfDeadLetters: false });
    await app.start(logic);
    await app.send(ACTOR, 'create');
    await app.send(ACTOR, ...types);
    await app.tree.settle();
    return warnings;
  }

  describe('an action in a backlog', () => {
    it('sees the end of its own step in every machine', async () => {
      const seen = [];
      const look = ({ self }) => {
        const { context, children } = self.getSnapshot();
        seen.push([context.log.length, children.kid.getSnapshot().context.log.length]);
      };
      const kid = machineOf({ on: { go: { actions: [log(), sendParent({ type: 'up' })] } } });
      const on = { go: { actions: [look, forwardTo('kid')] }, up: { actions: log() } };
      await run(
        machineOf({ invoke: { id: 'kid', src: 'kid' }, on }, { kid }),
        'go',
        'go',
        'up',
        'go',
      );
      expect(seen).toEqual([
        [1, 1],
        [2, 2],
        [4, 3],
      ]);
    });

    it.each([{}, { type: 'final' }])(
      'can wait for a state that a later event has reached: %j',
      async (shipped) => {
        const reached = [];
        const wait = async ({ self }) =>
          reached.push((await waitFor(self, (now) => now.matches('shipped'))).value);
        await run(orderOf(wait, shipped), 'pay', 'ship');
        expect(reached).toEqual(['shipped']);
      },
    );

    it('can wait for an output that a later event has produced', async () => {
      const outputs = [];
      const wait = async ({ self }) => outputs.push(await toPromise(self));
      await run(orderOf(wait, { type: 'final' }), 'pay', 'ship');
      expect(outputs).toEqual(['result']);
    });

    it('can use its subscription in the listener', async () => {
      const seen = [];
      const listen = ({ self }) => {
        const subscription = self.subscribe(
          ({ value }) => (subscription.unsubscribe(), seen.push(value)),
        );
      };
      await run(orderOf(listen), 'pay', 'ship');
      expect(seen).toEqual(['shipped']);
    });
  });

  describe('an event from an effect', () => {
    const sendOwn = ({ self }) => self.send({ type: 'own' });
    const logged = { own: { actions: log() }, other: { actions: log() } };
    const tellKid = ({ self }) => self.getSnapshot().children.kid.send({ type: 'tell' });
    const parentOf = (kidActions) =>
      machineOf(
        { invoke: { id: 'kid', src: 'kid' }, on: { ...logged, go: { actions: tellKid } } },
        { kid: machineOf({ on: { tell: { actions: kidActions } } }) },
      );
    const greeter = fromCallback(({ sendBack }) => sendBack({ type: 'own' }));
    const greeted = machineOf(
      {
        initial: 'idle',
        states: {
          idle: { on: { go: 'open' } },
          open: { invoke: { src: 'greeter' }, on: { ...logged, quit: 'idle' } },
        },
      },
      { greeter },
    );
    const sending = (actions) => machineOf({ on: { ...logged, go: { actions } } });

    it.each([
      [
        'an outside event',
        sending(sendOwn),
        ['go', 'other'],
        /action "sendOwn" on go sent own.*`raise`/,
      ],
      [
        'a later `sendTo`',
        sending([sendOwn, sendTo(({ self }) => self, { type: 'other' })]),
        ['go'],
        /sendOwn/,
      ],
      [
        "an event that a child's reply should precede",
        parentOf(sendParent({ type: 'own' })),
        ['go', 'other'],
        /tellKid/,
      ],
    ])('causes one warning if it is overtaken by %s', async (_, logic, types, pattern) => {
      expect(await run(logic, ...types, ...types)).toEqual([expect.stringMatching(pattern)]);
    });

    it.each([
      ['nothing else is queued', sending([sendOwn, sendOwn]), ['go']],
      ['the machine never handles the other event', sending(sendOwn), ['go', 'unknown']],
      ['only its sender has handled other events', parentOf(log()), ['go', 'other', 'go', 'go']],
      ['its callback starts before the next event', greeted, ['go']],
      ['the next events wait for its callback', greeted, ['go', 'other', 'quit', 'go', 'quit']],
    ])('causes no warning if %s', async (_, logic, types) => {
      expect(await run(logic, ...types)).toEqual([]);
    });
  });
});
