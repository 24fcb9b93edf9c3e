/** The source of a mesh's certificates: remote Coordinators or the built-in one. */
import type { KeyObject } from 'node:crypto';
import type { ProcessFacts } from '../attest/process-evidence.ts';
import type { RootEntry } from '../coordinator-view.ts';
import type { IssuedIdentity } from './identity-files.ts';

/** The trust domain and roots that a current certificate must match. */
export interface TrustState {
  readonly trustDomain: string;
  /** The trusted roots, starting with the one that issues. */
  readonly roots: readonly Pick<RootEntry, 'serialNumber' | 'trustedUntil'>[];
}

export interface Certifier {
  /** Whether the Coordinator runs in this process and allows every deployed app. */
  readonly isBuiltIn: boolean;
  /** See `askCoordinator`. */
  ask(
    facts: ProcessFacts,
    key: KeyObject,
    signal: AbortSignal,
    actors?: readonly string[],
  ): Promise<IssuedIdentity>;
  /** Resolves with undefined if no Coordinator responds. Never rejects. */
  trust(): Promise<TrustState | undefined>;
}
