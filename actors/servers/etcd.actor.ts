/** Watches this server's etcd and restarts it. A new actor adopts the process that is already running. */
import { fromCallback, fromPromise } from 'xstate';
import {
  FAILURES_MAX,
  etcdMachine,
  type EtcdExit,
  type EtcdHealth,
  type EtcdLaunch,
} from '../../machines/servers/etcd.machine.ts';
import { childSpec, type ChildSpec } from '../../supervisor/index.ts';

export interface EtcdPort {
  /** Reports whether this server should run etcd, at once and after each change. Returns the function that unsubscribes. */
  watchWanted(listener: (isWanted: boolean) => void): () => void;
  /** Adopts the running process, or else starts one. Idempotent, even if calls overlap. */
  launch(): Promise<EtcdLaunch>;
  /** Reports the exit of the latest process once, even if it has already exited. Returns the function that unsubscribes. */
  watchExit(listener: (exit: EtcdExit) => void): () => void;
  /** Receives the actor's verdict. */
  setHealth(health: EtcdHealth): void;
}

type Bindings = Required<NonNullable<Parameters<typeof etcdMachine.provide>[0]['actors']>>;

export function etcdChildSpec(
  etcd: EtcdPort,
  warn: (about: string, error: unknown) => void,
): ChildSpec {
  const actors: Bindings = {
    watchWanted: fromCallback(({ sendBack }) =>
      etcd.watchWanted((isWanted) =>
        sendBack({ type: isWanted ? 'etcd.wanted' : 'etcd.released' }),
      ),
    ),
    launchProcess: fromPromise(() => etcd.launch()),
    watchProcess: fromCallback(({ sendBack }) =>
      etcd.watchExit((exit) => sendBack({ type: 'process.exited', ...exit })),
    ),
  };
  const logic = etcdMachine.provide({
    actors,
    actions: {
      publishHealth: (_, health) => etcd.setHealth(health),
      reportFailure: (_, { failures, lastFailure }) => {
        // After FAILURES_MAX, `mesh node ls` reports the problem instead.
        if (failures <= FAILURES_MAX) warn('etcd', lastFailure);
      },
    },
  });
  return childSpec({
    id: 'etcd',
    logic,
    restart: 'permanent',
    // The actor has nothing to clean up, and etcd must keep running while the agents retire.
    shutdown: 'brutal_kill',
    backoff: { minMs: 1_000, maxMs: 5_000, factor: 2, jitter: 0.2, resetAfterMs: 60_000 },
  });
}
