import { cliError } from './errors.ts';
import type { ExitCode } from './exit-code.ts';
import { onSignals, serviceExitCode } from '../library/commands/signals.ts';

/** A service that runs in this process until it is stopped. */
export interface Service {
  /** Resolves when the service has exited or been stopped. Never rejects. */
  readonly ended: Promise<unknown>;
  stop(): Promise<void>;
}

/**
 * Starts a service and stops it on the first signal. Resolves to 0 after SIGTERM, 130 after Ctrl-C,
 * and 129 if the terminal was closed. Rejects with the error of `start`, or with
 * MESH_ERR_CLI_SERVICE_ENDED if the service exits by itself.
 */
export async function serveUntilSignal(start: () => Promise<Service>): Promise<ExitCode> {
  const signals = onSignals();
  try {
    const service = await start();
    try {
      const ended = await Promise.race([
        signals.first.then((name) => ({ name })),
        service.ended.then((reason) => ({ reason })),
      ]);
      if ('name' in ended) return serviceExitCode(ended.name);
      throw cliError(
        'MESH_ERR_CLI_SERVICE_ENDED',
        `The service stopped unexpectedly: ${JSON.stringify(ended.reason)}.`,
      );
    } finally {
      await service.stop();
    }
  } finally {
    signals.release();
  }
}
