import { useLayoutEffect, useState } from 'preact/hooks';
import type { Subscribable } from 'xstate';

/** Follows an actor. With React, use `useSelector` from `@xstate/react`. */
export function useSnapshot<Snapshot>(actor: Subscribable<unknown> & { getSnapshot(): Snapshot }) {
  const [, rerender] = useState<unknown>();
  useLayoutEffect(() => actor.subscribe(rerender).unsubscribe, [actor]);
  return actor.getSnapshot();
}

/** The part of the address after `#`. */
export function useRoute(): string {
  const [hash, setHash] = useState(location.hash);
  useLayoutEffect(() => {
    const update = () => setHash(location.hash);
    addEventListener('hashchange', update);
    return () => removeEventListener('hashchange', update);
  }, []);
  return hash.slice(1);
}
