/** Runs tasks one at a time, in the order of the calls. A task that fails does not stop the later ones. */
export interface Serializer {
  <Result>(task: () => Result | Promise<Result>): Promise<Result>;
  /** Resolves when every task that is queued now has settled. Never rejects. */
  idle(): Promise<void>;
}

export function serialize(): Serializer {
  let last: Promise<unknown> = Promise.resolve();
  const enqueue = <Result>(task: () => Result | Promise<Result>): Promise<Result> => {
    const result = last.then(task);
    // The caller receives the failure through `result`.
    last = result.catch(() => undefined);
    return result;
  };
  return Object.assign(enqueue, { idle: async () => void (await last) });
}

/** Like `serialize`, with one queue per key. A key is forgotten once its queue is empty. */
export function serializeByKey(): <Result>(
  key: string,
  task: () => Promise<Result>,
) => Promise<Result> {
  const tails = new Map<string, Promise<unknown>>();
  return async (key, task) => {
    // The caller of the previous task receives its failure.
    const result = (tails.get(key) ?? Promise.resolve()).then(task, task);
    tails.set(key, result);
    try {
      return await result;
    } finally {
      if (tails.get(key) === result) tails.delete(key);
    }
  };
}
