import { createActor, waitFor } from 'xstate';
import { chatRoomMachine } from './machines/chat-room.machine.ts';

const room = createActor(chatRoomMachine, { systemId: 'room' }).start();

room.on('heard', ({ from, to, text }) => console.log(`${from} to ${to}: ${text}`));
for (const name of ['ann', 'bob', 'eve']) room.send({ type: 'join', name });
room.send({ type: 'say', from: 'ann', text: 'hello' });
room.send({ type: 'leave', name: 'eve' });
room.send({ type: 'say', from: 'bob', text: 'bye' });
const { context } = await waitFor(room, (snapshot) => snapshot.context.delivered === 3);
console.log(`still here: ${context.members.join(', ')}`);
