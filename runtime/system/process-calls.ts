/** Ordered remote calls between a process and a child that it started with `fork`. */
import type { ChildProcess } from 'node:child_process';
import { errorMessage } from '../../machines/kernel/coded-error.ts';

type Channel = Pick<ChildProcess | NodeJS.Process, 'send' | 'connected'> & {
  on(event: 'message', listener: (message: unknown) => void): unknown;
  once(event: 'disconnect', listener: () => void): unknown;
};

type Methods<Api> = { readonly [Name in keyof Api]: (...args: never[]) => unknown };

/** The other process's methods. They reject if that process exits before it replies. */
export type Remote<Api extends Methods<Api>> = {
  readonly [Name in keyof Api]: (
    ...args: Parameters<Api[Name]>
  ) => Promise<Awaited<ReturnType<Api[Name]>>>;
};

interface Call {
  readonly id: number;
  readonly name: string;
  readonly args: readonly never[];
}

interface Reply {
  readonly answered: number;
  readonly result?: unknown;
  readonly error?: string;
}

/** `own` has the methods that the other process may call. */
export function callsOver<Other extends Methods<Other>, Own extends Methods<Own>>(
  channel: Channel,
  own: Own,
): Remote<Other> {
  const waiting = new Map<number, PromiseWithResolvers<unknown>>();
  let calls = 0;
  const post = (message: Call | Reply): void => {
    // Ignore send errors. The `disconnect` event reports that the other process is gone.
    if (channel.connected) channel.send?.(message, undefined, undefined, () => undefined);
  };
  const respond = async ({ id, name, args }: Call): Promise<void> => {
    try {
      post({ answered: id, result: await own[name as keyof Own](...args) });
    } catch (error) {
      post({ answered: id, error: errorMessage(error) });
    }
  };
  channel.on('message', (message) => {
    const received = message as Call | Reply;
    if ('id' in received) return void respond(received);
    const call = waiting.get(received.answered);
    waiting.delete(received.answered);
    if (received.error === undefined) call?.resolve(received.result);
    else call?.reject(new Error(received.error));
    return undefined;
  });
  channel.once('disconnect', () => {
    for (const call of waiting.values()) call.reject(new Error('The other process has exited.'));
    waiting.clear();
  });
  const call = (name: string, args: readonly never[]): Promise<unknown> => {
    const made = Promise.withResolvers<unknown>();
    if (!channel.connected) return Promise.reject(new Error('The other process has exited.'));
    const id = calls++;
    waiting.set(id, made);
    post({ id, name, args });
    return made.promise;
  };
  return new Proxy({} as Remote<Other>, {
    // Hide `then`, so that the proxy is not mistaken for a promise.
    get: (_, name) =>
      typeof name === 'string' && name !== 'then'
        ? (...args: never[]) => call(name, args)
        : undefined,
  });
}
