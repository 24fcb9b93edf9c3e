/** A machine whose promise never ends, and tells it the attempt that it is in. */
import { assign, createMachine, fromPromise } from 'xstate';
import { callOf } from '../../../runtime/library/call-of.ts';

const charge = fromPromise(({ self }) => {
  self._parent.send({ type: 'started', call: callOf(self) });
  return new Promise(() => {});
});

export default createMachine({
  id: 'order',
  context: { calls: [] },
  invoke: { src: charge },
  on: {
    started: { actions: assign({ calls: ({ context, event }) => [...context.calls, event.call] }) },
  },
});
