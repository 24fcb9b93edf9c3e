import { EXIT, type ExitCode } from './exit-code.ts';

/**
 * A terminal sends Ctrl-C to the whole process group and npm forwards it too, so one key press
 * arrives twice. Only a signal after this interval counts as a second one.
 */
const REPEAT_MS = 1_000;

export interface Signals {
  /** Aborts on the first signal. */
  readonly signal: AbortSignal;
  /** Returns 129, 130 or 143, depending on the first signal. */
  readonly exitCode: () => ExitCode;
  /** Resolves to the name of the first signal. */
  readonly first: Promise<EndSignal>;
  /** Resolves on a second signal, which means that the user does not want to wait. */
  readonly second: Promise<void>;
  /** Forwards all later signals to `handler`. Apart from that, they only abort `signal`. */
  forward(handler: (name: EndSignal) => void): void;
  /** Restores the default signal handling. */
  release(): void;
}

const EXIT_CODES = {
  SIGHUP: EXIT.hungUp,
  SIGINT: EXIT.interrupted,
  SIGTERM: EXIT.terminated,
} as const;
type EndSignal = keyof typeof EXIT_CODES;

/** A service exits with 0 on SIGTERM, because that is how a supervisor normally stops it. */
export const serviceExitCode = (name: EndSignal): ExitCode =>
  name === 'SIGTERM' ? EXIT.ok : EXIT_CODES[name];

/** Handles SIGINT, SIGTERM and SIGHUP until released. */
export function onSignals(aborter = new AbortController()): Signals {
  const first = Promise.withResolvers<EndSignal>();
  const second = Promise.withResolvers<void>();
  let seen: { readonly name: EndSignal; readonly atMs: number } | undefined;
  let handler: ((name: EndSignal) => void) | undefined;
  const listener = (name: EndSignal): void => {
    aborter.abort();
    if (handler !== undefined) handler(name);
    else if (seen === undefined) {
      seen = { name, atMs: performance.now() };
      first.resolve(name);
    } else if (performance.now() - seen.atMs > REPEAT_MS) second.resolve();
  };
  const names = Object.keys(EXIT_CODES) as EndSignal[];
  for (const name of names) process.on(name, listener);
  return {
    signal: aborter.signal,
    first: first.promise,
    second: second.promise,
    exitCode: () => EXIT_CODES[seen?.name ?? 'SIGTERM'],
    forward: (next) => (handler = next),
    release: () => {
      for (const name of names) process.off(name, listener);
    },
  };
}
