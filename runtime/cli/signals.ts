import { EXIT, type ExitCode } from './exit-code.ts';

/**
 * A terminal sends Ctrl-C to the whole group, and npm passes on what it got: the same wish arrives
 * twice. Only what comes after this counts as a second one.
 */
const REPEAT_MS = 1_000;

export interface Signals {
  /** Aborts with the first signal. */
  readonly signal: AbortSignal;
  /** 129, 130 or 143, by the first signal. */
  readonly exitCode: () => ExitCode;
  /** Resolves with the first signal, by name. */
  readonly first: Promise<EndSignal>;
  /** Resolves when somebody asks again: they will not wait. */
  readonly second: Promise<void>;
  /** From now on each signal goes there, and else only aborts `signal`. */
  passOn(receiver: (name: EndSignal) => void): void;
  /** Gives the signals back to their defaults. */
  release(): void;
}

const EXIT_CODES = {
  SIGHUP: EXIT.hungUp,
  SIGINT: EXIT.interrupted,
  SIGTERM: EXIT.terminated,
} as const;
type EndSignal = keyof typeof EXIT_CODES;

/** For a service: SIGTERM is how a supervisor stops it, and it has ended as it was asked to. */
export const serviceExitCode = (name: EndSignal): ExitCode =>
  name === 'SIGTERM' ? EXIT.ok : EXIT_CODES[name];

/** Takes SIGINT, SIGTERM and SIGHUP until released. */
export function onSignals(aborter = new AbortController()): Signals {
  const first = Promise.withResolvers<EndSignal>();
  const second = Promise.withResolvers<void>();
  let seen: { readonly name: EndSignal; readonly atMs: number } | undefined;
  let receiver: ((name: EndSignal) => void) | undefined;
  const listener = (name: EndSignal): void => {
    aborter.abort();
    if (receiver !== undefined) receiver(name);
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
    passOn: (next) => (receiver = next),
    release: () => {
      for (const name of names) process.off(name, listener);
    },
  };
}
