/** The machines of `family-failures.json`, in which release 0.4.0 has stored the error of a child. */
import { assign, setup, spawnChild } from 'xstate';

/** `work` runs in a timer of the child `kid`, and `on` is added to that child's parent. */
export function failingFamilies(work, on = {}) {
  const count = { on: { add: { actions: assign({ count: ({ context }) => context.count + 1 }) } } };
  const machineOf = (id, config, actors = {}) =>
    setup({ actors }).createMachine({
      id,
      context: { count: 0 },
      ...config,
      on: { ...count.on, ...config.on },
    });
  const kid = machineOf('kid', { after: { 100: { actions: assign(work) } } });
  const actors = { kid, sibling: machineOf('sibling', {}) };
  const invoking = (...ids) => ids.map((id) => ({ id, src: id }));

  const invoked = machineOf('parent', { invoke: invoking('kid', 'sibling'), on }, actors);
  const entry = spawnChild('kid', { id: 'kid' });
  return {
    invoked,
    spawned: machineOf('parent', { entry, invoke: invoking('sibling'), on }, actors),
    nested: machineOf(
      'top',
      { invoke: invoking('kid', 'sibling'), on },
      { ...actors, kid: invoked },
    ),
  };
}
