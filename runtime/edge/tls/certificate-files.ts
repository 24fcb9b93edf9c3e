/** Certificates that an operator keeps in files, such as those of certbot or a company's own authority. */
import { statSync } from 'node:fs';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { causeOf } from '../../../machines/kernel/coded-error.ts';
import { systemClock } from '../../system/clock.system.ts';
import { readSavedText } from '../../system/saved-text.ts';
import { edgeError } from '../errors.ts';
import type { Certificates } from './certificates.ts';
import { certifiedKey, type CertifiedKey, type Usage } from './certified-key.ts';

/** PEM files: the certificate with its chain, and its key. */
export interface CertificateFile {
  readonly cert: string;
  readonly key: string;
}

interface CertificateFilesOptions {
  readonly files: readonly CertificateFile[];
  readonly certificates: Certificates;
  readonly clock: Clock;
  /** Called when a file cannot be used, or is out of its time. What was read before is still shown. */
  readonly onError: (error: unknown) => void;
}

export interface CertificateFiles {
  /** Why files are not used as they are now. */
  problems(): readonly string[];
  /** Reads the files that have changed. */
  reload(this: void): void;
}

/**
 * Reads the files. One that cannot be used keeps no other from being shown.
 * One that is out of its time is shown unless there is a former one: an app that clients are warned of is better than
 * none, and the clock may be wrong until the network is there.
 */
export function useCertificateFiles(options: CertificateFilesOptions): CertificateFiles {
  const { files, certificates, clock, onError } = options;
  const seen = new Map<CertificateFile, string>();
  const shown = new Set<CertificateFile>();
  const problems = new Map<CertificateFile, string>();
  const reload = (): void => {
    for (const file of files) {
      // First, as the file may change while it is read.
      const stamp = stampOf(file);
      if (stamp === seen.get(file)) continue;
      seen.set(file, stamp);
      try {
        const usage = shown.has(file) ? {} : { onOutOfTime: onError };
        certificates.use(file.cert, load(file, { ...usage, nowMs: clock.now() }));
        shown.add(file);
        problems.delete(file);
      } catch (error) {
        // Certificate and key are replaced one after the other: the next look may find both.
        problems.set(file, causeOf(error).message);
        onError(error);
      }
    }
  };
  reload();
  return { problems: () => [...problems.values()], reload };
}

/** For who can still correct them. `isRestart`: their time does not count. MESH_ERR_EDGE_CERTIFICATE. */
export function checkCertificateFiles(files: readonly CertificateFile[] = [], isRestart = false) {
  const usage = isRestart ? { onOutOfTime: () => undefined } : {};
  for (const file of files) load(file, { ...usage, nowMs: systemClock.now() });
}

const load = ({ cert, key }: CertificateFile, usage: Omit<Usage, 'where'>): CertifiedKey =>
  certifiedKey(read(cert), read(key), { ...usage, where: cert });

function read(path: string): string {
  try {
    return readSavedText(path, { isLenient: true });
  } catch (cause) {
    const message = `Reading ${path} failed: ${causeOf(cause).message}.`;
    throw edgeError('MESH_ERR_EDGE_CERTIFICATE', message, { cause });
  }
}

/** Another one after each change, also of its rights, and where a link leads elsewhere. */
const stampOf = ({ cert, key }: CertificateFile): string =>
  [cert, key]
    .map((path) => {
      try {
        const { ino, ctimeMs, size } = statSync(path);
        return `${ino} ${ctimeMs} ${size}`;
      } catch {
        // Reading it says why.
        return '';
      }
    })
    .join();
