/** A machine that sends `note` to the path `to`, in each way that a machine can. */
import { createMachine, sendTo } from 'xstate';
import { reply } from '../../../supervisor/reply.ts';

const recipient = ({ system, event }) => system.get(event.to);
const note = ({ event }) => ({ type: 'note', text: event.text });

const on = {
  tell: { actions: sendTo(recipient, note) },
  later: { actions: sendTo(recipient, note, { delay: 1 }) },
  request: {
    actions: sendTo(recipient, ({ event }) => ({ type: 'question', replyTo: event.from })),
  },
  question: { actions: reply({ type: 'note', text: 'answer' }) },
  note: {},
};

export default createMachine({
  id: 'courier',
  invoke: { id: 'aide', src: createMachine({ id: 'aide', on }) },
  on,
});
