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
