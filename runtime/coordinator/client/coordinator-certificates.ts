/**
 * Obtains mesh certificates from a Coordinator and writes them to files. Loaded only if the mesh
 * has a Coordinator.
 */
import { EDGE_CERTIFICATE, certificatePath } from '../../../actors/workload/paths.ts';
import type { KeyObject } from 'node:crypto';
import { join } from 'node:path';
import type { Certificates } from '../../../actors/workload/ports/certificates.ts';
import type { Repo } from '../../../actors/workload/ports/spore.ts';
import { EDGE_IDENTITY } from '../../../machines/coordinator/identities.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { certificateError } from '../../../machines/workload/certificate-errors.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import type {
  CertificateSubject,
  CertificateInfo,
} from '../../../machines/workload/certificate-rules.ts';
import { instanceFolder, type HomePaths } from '../../system/home.ts';
import { keyId } from '../../workload/spore/signing.ts';
import type { ProcessFacts } from '../attest/process-evidence.ts';
import type { Certifier } from './certifier.ts';
import {
  checkIssued,
  environmentOf,
  keyIn,
  newKey,
  readIdentity,
  writeIdentity,
  type IdentityPem,
  type IssuedIdentity,
} from './identity-files.ts';
import { trustDomainOf } from './spiffe-id.ts';

export interface CertificatesOptions {
  readonly certifier: Certifier;
  readonly paths: HomePaths;
  readonly repo: Pick<Repo, 'manifest'>;
  readonly clock: Clock;
  /** Called whenever the edge gets a new certificate. */
  readonly onEdge: (pem: IdentityPem, spiffeId: string) => void;
  /** Called for each certificate that is installed. Never rejects. */
  readonly onIssued: (subject: CertificateSubject, info: CertificateInfo) => Promise<void>;
}

/**
 * The maximum number of concurrent requests. Certificates issued together are renewed together, and
 * must not overload the Coordinator.
 */
const CONCURRENT_REQUESTS_MAX = 8;

/** Inside an instance's directory. The edge's is inside the state directory. */
const IDENTITY_FOLDER = 'identity';
const EDGE_FOLDER = 'edge';

/** An app's certificate that is not tied to an instance. */
export interface Borrowed {
  readonly info: CertificateInfo;
  readonly issued: IssuedIdentity;
  readonly key: KeyObject;
}

export interface MeshCertificates extends Certificates {
  isOutdated(certificate: CertificateInfo): Promise<boolean>;
  folderOf(subject: CertificateSubject): string;
  /**
   * Obtains an in-memory certificate, which is listed under the instance `APP-USE`. Omit `key` to
   * generate one. Rejects like `obtain`.
   */
  borrow(
    request: {
      readonly app: string;
      readonly digest: string;
      readonly use: 'address' | 'commands';
      readonly key?: KeyObject | undefined;
    },
    signal: AbortSignal,
  ): Promise<Borrowed>;
}

/** Implements the `Certificates` port with a Coordinator and the file system. */
export function createCertificates(options: CertificatesOptions): MeshCertificates {
  const { certifier, paths, repo, clock, onEdge, onIssued } = options;
  const semaphore = new Semaphore(CONCURRENT_REQUESTS_MAX);
  const pendingWrites = new PendingWrites();

  const folderOf = (subject: CertificateSubject): string =>
    subject.kind === 'edge'
      ? join(paths.home, EDGE_FOLDER, IDENTITY_FOLDER)
      : join(instanceFolder(paths, subject.instance), IDENTITY_FOLDER);

  const factsOf = async (subject: CertificateSubject): Promise<ProcessFacts> => {
    if (subject.kind === 'edge')
      return { spore: EDGE_IDENTITY, binary: EDGE_IDENTITY, instance: 'edge' };
    const { digest, instance, app } = subject;
    const { integrity } = await repo.manifest(digest as Digest);
    const facts = { spore: digest, binary: integrity.binary_sha256, instance, app };
    if (!certifier.isBuiltIn) return facts;
    return { ...facts, signer: signerOf(integrity) };
  };

  return {
    read: async (subject) => {
      const identity = await readIdentity(folderOf(subject), clock.now());
      if (identity !== null && subject.kind === 'edge')
        onEdge(identity.pem, identity.info.spiffeId);
      return identity?.info ?? null;
    },
    obtain: (subject, signal) => pendingWrites.add(folderOf(subject), obtain(subject, signal)),
    rehearse: async (version, signal) => {
      const instance = `${version.app}-trial`;
      const facts = await factsOf({ kind: 'instance', node: '', instance, ...version });
      await certifier.ask(facts, await newKey(), signal);
    },
    folderOf,
    borrow: async ({ app, digest, use, key: existingKey }, signal) => {
      if ((await repo.manifest(digest as Digest)).identity === 'none')
        throw certificateError(
          'MESH_ERR_CERTIFICATE_REFUSED',
          `${app} has no certificate, because its manifest sets "identity": "none".`,
        );

      const subject = {
        kind: 'instance',
        app,
        digest,
        node: '',
        instance: `${app}-${use}`,
      } as const;
      const key = existingKey ?? (await newKey());
      const issued = await certifier.ask(await factsOf(subject), key, signal);
      const info = checkIssued(issued, key, clock.now());
      await onIssued(subject, info);
      return { info, issued, key };
    },
    isOutdated: async ({ spiffeId, roots }) => {
      const trust = await certifier.trust();
      if (trust === undefined) return false;
      const serials = trust.roots.map(({ serialNumber }) => serialNumber);
      const hasOtherRoots = serials.length > 0 && serials.join() !== roots?.join();
      return hasOtherRoots || trustDomainOf(spiffeId) !== trust.trustDomain;
    },
    settled: (subject) => pendingWrites.settled(folderOf(subject)),
    environment: async (subject) => environmentOf(folderOf(subject)),
  };

  async function obtain(subject: CertificateSubject, signal: AbortSignal) {
    const folder = folderOf(subject);
    // No other process reads the edge's files, so its key is rotated each time. A stolen key is
    // never recertified.
    const own =
      subject.kind === 'edge' ? { key: await newKey(), isNew: true } : await keyIn(folder);

    const facts = await factsOf(subject);
    const actor =
      subject.kind === 'edge' ? EDGE_CERTIFICATE : certificatePath(subject.node, subject.instance);
    const issued = await semaphore.run(
      () => certifier.ask(facts, own.key, signal, [actor]),
      signal,
    );

    const info = { ...checkIssued(issued, own.key, clock.now()), isRenewed: !own.isNew };
    const pem = await writeIdentity(folder, issued, own, signal);
    if (subject.kind === 'edge') onEdge(pem, info.spiffeId);
    await onIssued(subject, info);
    return info;
  }
}

/** Returns the id of the key that signed a package. */
export const signerOf = ({ public_key: key }: { readonly public_key: string }): string =>
  keyId(Buffer.from(key, 'base64'));

/** Tracks the pending writes to each directory. */
class PendingWrites {
  readonly #folders = new Map<string, Promise<unknown>>();

  add<Value>(folder: string, work: Promise<Value>): Promise<Value> {
    const both = Promise.allSettled([this.#folders.get(folder), work]);
    this.#folders.set(folder, both);
    void both.then(() => {
      if (this.#folders.get(folder) === both) this.#folders.delete(folder);
    });
    return work;
  }

  async settled(folder: string): Promise<void> {
    await this.#folders.get(folder);
  }
}

/** Limits concurrency in FIFO order. An aborted waiter leaves the queue. */
export class Semaphore {
  readonly #waiting: (() => void)[] = [];
  #free: number;

  constructor(atOnce: number) {
    this.#free = atOnce;
  }

  /** Runs `work` when a slot is free. Rejects with the signal's reason if it aborts first. */
  async run<Value>(work: () => Promise<Value>, signal: AbortSignal): Promise<Value> {
    await this.#acquire(signal);
    try {
      return await work();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#free++;
      else next();
    }
  }

  #acquire(signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    if (this.#free > 0) {
      this.#free--;
      return Promise.resolve();
    }
    return new Promise((resolve, reject) => {
      const begin = (): void => {
        signal.removeEventListener('abort', leave);
        resolve();
      };
      const leave = (): void => {
        this.#waiting.splice(this.#waiting.indexOf(begin), 1);
        reject(signal.reason as Error);
      };
      signal.addEventListener('abort', leave, { once: true });
      this.#waiting.push(begin);
    });
  }
}
