/** A Coordinator's files, its node key and the facts in its evidence. */
import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { COORDINATOR_IDENTITY } from '../../machines/coordinator/identities.ts';
import { ensureKey } from '../workload/spore/keys.fs.ts';
import type { KeyFile } from '../workload/spore/signing.ts';
import type { ProcessFacts } from './attest/process-evidence.ts';

/** The paths of one Coordinator's files. */
export interface CoordinatorPaths {
  readonly folder: string;
  /** The directory (0700) of private keys (0600). */
  readonly keys: string;
  readonly nodeKey: string;
  /** The highest generation seen. This file must be stored separately from the history. */
  readonly minimum: string;
  readonly config: string;
  /** The default location of the history. */
  readonly history: string;
  /** AMD's and Intel's collateral, downloaded or copied in. */
  readonly collateral: string;
  /** The actors' persisted state, which contains only hashes and counters. */
  readonly journal: string;
}

/** Returns the paths inside a Coordinator's directory without creating them. */
export const coordinatorPaths = (folder: string): CoordinatorPaths => ({
  folder,
  keys: join(folder, 'keys'),
  nodeKey: join(folder, 'keys', 'node.key'),
  minimum: join(folder, 'minimum-generation.json'),
  config: join(folder, 'coordinator.json'),
  history: join(folder, 'history'),
  collateral: join(folder, 'collateral'),
  journal: join(folder, 'journal.sqlite'),
});

/**
 * Reads the node key in a directory, and creates it if it is missing. Rejects with the errors of
 * `generateKey` and `readKey`.
 */
export const ensureNodeKey = (keys: string): Promise<KeyFile> => ensureKey('node', keys);

/**
 * package.json is hashed as the binary, because an interpreted program has no single executable.
 */
const PROGRAM = new URL(import.meta.resolve('mycelium-mesh/package.json'));

/** The facts about a Coordinator that its node key signs. */
export const coordinatorFacts = (name: string): ProcessFacts => ({
  spore: COORDINATOR_IDENTITY,
  binary: hash('sha256', readFileSync(PROGRAM)),
  instance: name,
});

/** The directory next to a history in which its Coordinators discover each other. */
export const PEERS_FOLDER = 'peers';

/** How many characters of the key id appear in a default name. */
const NAME_CHARS = 10;

/** Returns a Coordinator's default name. */
export const coordinatorName = ({ id }: Pick<KeyFile, 'id'>): string =>
  `c-${id.slice(0, NAME_CHARS)}`;
