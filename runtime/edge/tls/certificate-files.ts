/**
 * Loads certificates from files that an operator manages, for example with certbot or a company CA.
 */
import { statSync } from 'node:fs';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { causeOf } from '../../../machines/kernel/coded-error.ts';
import { systemClock } from '../../system/clock.system.ts';
import { readSavedText } from '../../system/saved-text.ts';
import { edgeError } from '../errors.ts';
import type { Certificates } from './certificates.ts';
import { certifiedKey, type CertifiedKey, type Usage } from './certified-key.ts';

/** The paths of two PEM files: the certificate with its chain, and the key. */
export interface CertificateFile {
  readonly cert: string;
  readonly key: string;
}

interface CertificateFilesOptions {
  readonly files: readonly CertificateFile[];
  readonly certificates: Certificates;
  readonly clock: Clock;
  /**
   * Called when a file is unusable or outside its validity period. The previous certificate stays
   * in use.
   */
  readonly onError: (error: unknown) => void;
}

export interface CertificateFiles {
  /** Returns the reasons why any current files are not in use. */
  problems(): readonly string[];
  /** Reloads the files that have changed. */
  reload(this: void): void;
}

/**
 * Loads the files. An unusable file does not affect the others. A certificate outside its validity
 * period is still served if there is no previous one: a browser warning is better than an outage,
 * and the clock may be wrong until the network is up.
 */
export function useCertificateFiles(options: CertificateFilesOptions): CertificateFiles {
  const { files, certificates, clock, onError } = options;
  const seen = new Map<CertificateFile, string>();
  const shown = new Set<CertificateFile>();
  const problems = new Map<CertificateFile, string>();
  const reload = (): void => {
    for (const file of files) {
      // Take the stamp first, because the file may change while it is read.
      const stamp = stampOf(file);
      if (stamp === seen.get(file)) continue;
      seen.set(file, stamp);
      try {
        const usage = shown.has(file) ? {} : { onNotValidNow: onError };
        certificates.use(file.cert, load(file, { ...usage, nowMs: clock.now() }));
        shown.add(file);
        problems.delete(file);
      } catch (error) {
        // The certificate and key are replaced one at a time, so the next reload may succeed.
        problems.set(file, causeOf(error).message);
        onError(error);
      }
    }
  };
  reload();
  return { problems: () => [...problems.values()], reload };
}

/**
 * Validates the files up front, while the user can still fix them. `isRestart` skips the validity
 * period check. Throws MESH_ERR_EDGE_CERTIFICATE.
 */
export function checkCertificateFiles(files: readonly CertificateFile[] = [], isRestart = false) {
  const usage = isRestart ? { onNotValidNow: () => undefined } : {};
  for (const file of files) load(file, { ...usage, nowMs: systemClock.now() });
}

/** Returns the reason for each file that `checkCertificateFiles` refuses. */
export const certificateProblems = (files: readonly CertificateFile[] = []): string[] =>
  files.flatMap((file) => {
    try {
      checkCertificateFiles([file]);
      return [];
    } catch (error) {
      return causeOf(error).message;
    }
  });

const load = ({ cert, key }: CertificateFile, usage: Omit<Usage, 'where'>): CertifiedKey =>
  certifiedKey(read(cert), read(key), { ...usage, where: cert });

function read(path: string): string {
  try {
    return readSavedText(path, { isLenient: true });
  } catch (cause) {
    const message = `Cannot read ${path}: ${causeOf(cause).message}.`;
    throw edgeError('MESH_ERR_EDGE_CERTIFICATE', message, { cause });
  }
}

/**
 * Returns a value that changes whenever a file's contents, permissions or symlink target change.
 */
const stampOf = ({ cert, key }: CertificateFile): string =>
  [cert, key]
    .map((path) => {
      try {
        const { ino, ctimeMs, size } = statSync(path);
        return `${ino} ${ctimeMs} ${size}`;
      } catch {
        // Reading the file reports the error.
        return '';
      }
    })
    .join();
