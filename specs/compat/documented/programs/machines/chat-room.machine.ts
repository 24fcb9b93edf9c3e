import { assign, emit, enqueueActions, sendTo, setup, stopChild } from 'xstate';

interface Line {
  readonly from: string;
  readonly text: string;
}

/** A member of the room, which confirms each line that it receives. */
const memberMachine = setup({
  types: {} as {
    input: { name: string };
    context: { name: string };
    events: { type: 'hear' } & Line;
  },
}).createMachine({
  id: 'member',
  context: ({ input }) => input,
  on: {
    hear: {
      actions: sendTo(
        ({ system }) => system.get('room'),
        ({ context, event }) => ({ ...event, type: 'heard', to: context.name }),
      ),
    },
  },
});

/** A room with an actor for each member. */
export const chatRoomMachine = setup({
  types: {} as {
    context: { members: readonly string[]; delivered: number };
    events:
      | { type: 'join'; name: string }
      | { type: 'leave'; name: string }
      | ({ type: 'say' } & Line)
      | ({ type: 'heard'; to: string } & Line);
    emitted: { type: 'heard'; to: string } & Line;
  },
  actors: { member: memberMachine },
}).createMachine({
  id: 'chat-room',
  context: { members: [], delivered: 0 },
  on: {
    join: {
      guard: ({ context, event }) => !context.members.includes(event.name),
      actions: assign({
        members: ({ context, event, spawn }) => {
          spawn('member', { id: event.name, input: { name: event.name } });
          return [...context.members, event.name];
        },
      }),
    },
    leave: {
      actions: [
        stopChild(({ event }) => event.name),
        assign({
          members: ({ context, event }) => context.members.filter((name) => name !== event.name),
        }),
      ],
    },
    say: {
      actions: enqueueActions(({ context, event, enqueue }) => {
        for (const name of context.members)
          if (name !== event.from) enqueue.sendTo(name, { ...event, type: 'hear' });
      }),
    },
    heard: {
      actions: [
        emit(({ event }) => event),
        assign({ delivered: ({ context }) => context.delivered + 1 }),
      ],
    },
  },
});
