/**
 * The log of certificates issued on this server: one JSON line each, in two files of limited size.
 */
import { appendFile, mkdir, readFile, rename, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { codeOf } from '../../../machines/kernel/coded-error.ts';

const issuedSchema = z.object({
  serialNumber: z.string(),
  /** Null for the edge. */
  app: z.string().nullable(),
  instance: z.string(),
  machine: z.string(),
  spiffeId: z.string(),
  /** The serial number of the certificate's root. */
  root: z.string(),
  /** Both times are RFC 3339. */
  issuedAt: z.string(),
  notAfter: z.string(),
});

/** The public details of one certificate. */
export type IssuedCertificate = z.output<typeof issuedSchema> & {
  /**
   * Set if the root was replaced: `ended`, or the RFC 3339 time until which the root is trusted.
   */
  readonly rootEnd?: string;
};

/** Enough for about 4,000 certificates. */
const FILE_BYTES_MAX = 1024 * 1024;

const fileOf = (home: string): string => join(home, 'issued', 'certificates.jsonl');

export async function recordIssued(home: string, issued: IssuedCertificate): Promise<void> {
  const path = fileOf(home);
  await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  // Start with a newline, in case the previous line was truncated.
  await appendFile(path, `\n${JSON.stringify(issued)}`, { mode: 0o600 });
  if ((await stat(path)).size > FILE_BYTES_MAX) await rename(path, `${path}.1`);
}

/** Oldest first. */
export async function readIssued(home: string): Promise<readonly IssuedCertificate[]> {
  const read = (path: string): Promise<string> =>
    readFile(path, 'utf8').catch((error: unknown) => {
      if (codeOf(error) === 'ENOENT') return '';
      throw error;
    });
  const texts = await Promise.all([`${fileOf(home)}.1`, fileOf(home)].map(read));
  return texts.join('\n').split('\n').flatMap(issuedIn);
}

function issuedIn(line: string): readonly IssuedCertificate[] {
  try {
    return [issuedSchema.parse(JSON.parse(line))];
  } catch {
    // The line is empty, or was truncated by a full disk or a power failure.
    return [];
  }
}
