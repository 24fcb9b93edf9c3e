import { startTree } from 'mycelium-actors';
import { waitFor } from 'xstate';
import { chatRoomMachine } from './machines/chat-room.machine.ts';

const tree = await startTree({
  id: 'chat',
  type: 'supervisor',
  children: [{ id: 'room', logic: chatRoomMachine, systemId: 'room' }],
});
const room = tree.actor('chat/room');

room.on('heard', ({ from, to, text }) => console.log(`${from} to ${to}: ${text}`));
for (const name of ['ann', 'bob', 'eve']) room.send({ type: 'join', name });
room.send({ type: 'say', from: 'ann', text: 'hello' });
room.send({ type: 'leave', name: 'eve' });
room.send({ type: 'say', from: 'bob', text: 'bye' });
const { context } = await waitFor(room, (snapshot) => snapshot.context.delivered === 3);
console.log(`still here: ${context.members.join(', ')}`);
