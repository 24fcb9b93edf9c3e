/**
 * A second actor, which answers the requests of a program's machines. Only the order of one sender's
 * messages is guaranteed, so both sides keep a separate list for each sender.
 */
import { assign, createMachine, sendTo } from 'xstate';
import type { Bindings } from './bindings.ts';
import { show } from './show.ts';

export const MAIN_PATH = 'root/main/a';
export const PEER_PATH = 'root/peer/b';

const appendTo = (field: string) =>
  assign(({ context, event: { sender, site, data } }) => {
    const lists = context[field] ?? {};
    return { [field]: { ...lists, [sender]: [...(lists[sender] ?? []), `${site} ${show(data)}`] } };
  });

/** The top machine's action for a `response`. */
export const keepResponse = appendTo('responses');

export function peerMachine({ actorAt }: Bindings) {
  const respond = sendTo(
    ({ event, system }) => event.from ?? actorAt(system, MAIN_PATH),
    ({ event: { sender, site, data } }) => ({ type: 'response', sender, site, data }),
  );
  return createMachine({
    id: 'peer',
    context: {},
    on: { request: { actions: [appendTo('requests'), respond] } },
  });
}
