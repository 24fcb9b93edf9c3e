/** Takes a fresh system along a route, and compares it with the model after each step. */
import type { AnyEventObject, AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { awaitInvariants, checkInvariants } from '../invariants.ts';
import { eventName, pathMermaid, stateName, withPath, type Step } from '../model-paths.ts';
import { ModelRun, type SentMessage } from '../model-run.ts';
import type { SystemUnderTest } from '../model-options.types.ts';
import { internalRank, type Route, type SystemModel } from './routes.ts';

const IGNORED_HINT =
  'If the model leaves this event out on purpose, or the system cannot receive it here, exclude it with ' +
  '`sendIgnored: (state, event) => …`. `sendIgnored: false` turns this check off.';

/** By name, because a DOM or a runner's sandbox has error classes of its own. */
const isMistake = (error: unknown): boolean =>
  ['TypeError', 'ReferenceError'].includes(Object(error).name);

/** `ignoredAt` lists the events that the system must ignore after this many steps. */
export async function runRoute(
  system: SystemUnderTest<AnyStateMachine>,
  model: SystemModel,
  { events, stops }: Route,
  ignoredAt: (steps: number, state: AnyMachineSnapshot) => readonly AnyEventObject[],
): Promise<void> {
  const { id, input, checkTimers } = model;
  const start = stops[0]?.state as AnyMachineSnapshot;
  const steps: Step[] = [];
  const sent: SentMessage[] = [];
  let ignored: Step[] = [];
  let lead = '';

  const isInternal = (step?: Step) => !!step && internalRank(model, step.from, step.event) >= 0;
  const apply = async ({ from, event }: Step) => system.apply(event, eventName(from, event));
  const check = async (state: AnyMachineSnapshot): Promise<void> => {
    const broken = await awaitInvariants(checkInvariants(state, model), model);
    if (broken) throw broken;
    if ((await system.check(state)) === false) throw new Error('`check` returned false.');
    if ((await system.checkSent?.(sent.splice(0))) === false)
      throw new Error('`checkSent` returned false.');
  };

  try {
    if (checkTimers && system.advanceTime === undefined)
      throw new Error('checkTimers requires an advanceTime(ms) method on the system under test.');
    const checkSent = system.checkSent !== undefined;
    const moves = new ModelRun(start.machine, { id, input, checkTimers, checkSent }).follow(events);
    if (moves === undefined)
      throw new Error('The timers of this case changed after it was generated. Use fixed delays.');
    const planned = moves.flatMap((move) => move.steps);

    for (const { action, state, notYet, ...move } of moves) {
      steps.push(...move.steps);
      sent.push(...move.sent);
      lead = notYet ? `${eventName(state, { type: notYet })} must not fire early: ` : '';
      if (typeof action === 'number') await system.advanceTime?.(action);
      else if (action && !isInternal(action)) await apply(action);
      if (isInternal(planned[steps.length])) continue;
      await check(state);

      for (const event of notYet ? [] : ignoredAt(steps.length, state)) {
        ignored = [{ from: state, event, to: state }];
        lead = `${stateName(state) || start.machine.id} must ignore ${event.type}: `;
        // A system may reject an event by throwing. What matters is that its state does not change.
        await apply(ignored[0] as Step).catch((error) => isMistake(error) && Promise.reject(error));
        await check(state);
      }
      ignored = [];
    }
  } catch (error) {
    const failure = withPath(error, pathMermaid(start, [...steps, ...ignored]), lead);
    if (ignored.length === 0) throw failure;
    throw new Error(failure.message.replace('\n\nPath to', `\n\n${IGNORED_HINT}$&`), {
      cause: error,
    });
  } finally {
    await system.dispose?.();
  }
}
