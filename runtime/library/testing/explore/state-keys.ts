import type { Message, TreeState } from './moves.ts';

/**
 * Returns a function that gives equal states the same short key. States share most of their parts,
 * so each part is numbered only once.
 */
export function stateKeys<World>(): (state: TreeState<World>) => string {
  const numbers = new Map<string, number>();
  const numberOf = (text: string): number => {
    if (!numbers.has(text)) numbers.set(text, numbers.size);
    return numbers.get(text) ?? 0;
  };
  const cache = new WeakMap<object, number>();
  const cached = <Part extends object>(part: Part, serialize: (part: Part) => string): number => {
    let number = cache.get(part);
    if (number === undefined) cache.set(part, (number = numberOf(serialize(part))));
    return number;
  };
  const item = (one: object): number => cached(one, JSON.stringify);
  const set = (items: (string | number)[]): string => items.map(String).sort().join();
  const channelOf = ({ from, to }: Message): number => numberOf(`${from} ${to}`);
  return (state) =>
    [
      cached(state.actors, (all) =>
        set(Object.entries(all).map(([path, one]) => `${numberOf(path)} ${one.number}`)),
      ),
      cached(state.messages, (all) =>
        all
          .toSorted((a, b) => channelOf(a) - channelOf(b))
          .map(item)
          .join(),
      ),
      cached(state.calls, (all) => set(all.map(item))),
      cached(state.arrivals, (all) => set(all.map((one) => cached(one, ({ key }) => key)))),
      cached(state.applied, (all) => set([...all])),
      cached(state.world, ({ json }) => json),
      state.crashes,
      state.duplicates,
      state.earlyTimers,
      state.error,
    ].join();
}
