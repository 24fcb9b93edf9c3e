import {
  certificatesIn,
  showCertificates,
  type ShownCertificate,
} from '../../../coordinator/x509/show-certificate.ts';
import { savedText, trimmedLines } from '../../../system/saved-text.ts';
import type { Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { duration } from '../../../library/commands/output/format.ts';
import { paint } from '../../../library/commands/output/output.ts';
import { readStdin } from '../../stdin.ts';
import { readBytes } from '../../../deploy/coordinator/connection.ts';

/** Larger than any realistic certificate chain. */
const BYTES_MAX = 1024 * 1024;

/** Prints the certificates in a file, leaf first. `-` reads stdin. */
export const run: Run = async ({ args, out }) => {
  const file = args['file'] ?? '';
  const shown = showCertificates(
    parse(file, file === '-' ? await readStdin(BYTES_MAX) : readBytes(file)),
    Date.now(),
  );
  out.data(shown, (shown) => shown.map((one, index) => formatCertificate(one, index)).join('\n\n'));
};

function parse(file: string, bytes: Uint8Array) {
  try {
    const text = trimmedLines(savedText(bytes, file, { isLenient: true })).join('\n');
    return certificatesIn(text.includes('-----BEGIN') ? Buffer.from(text) : bytes);
  } catch (cause) {
    throw cliError('MESH_ERR_CLI_INPUT', `${file} is not a certificate in PEM or DER format.`, {
      cause,
      hint: 'Specify a certificate file, such as the one in MESH_CERT_FILE.',
    });
  }
}

function formatCertificate(one: ShownCertificate, index: number): string {
  const left = Date.parse(one.notAfter) - Date.now();
  const validity = one.isValidNow
    ? `until ${one.notAfter}, ${duration(left)} left`
    : paint(process.stdout, 'red', `not currently valid: ${one.notBefore} to ${one.notAfter}`);
  const rows: readonly (readonly [string, string | null])[] = [
    ['subject', one.subject],
    ['kind', one.kind ?? 'not a mesh certificate'],
    ['spiffe id', one.spiffeId],
    ['names', one.names.filter((name) => !name.startsWith('URI:')).join(', ') || null],
    ['issuer', one.issuer],
    ['valid', validity],
    ['key', one.key],
    ['serial', one.serialNumber],
    ['sha-256', one.fingerprint],
    ['signed by', formatSigner(one)],
  ];
  return rows
    .flatMap(([name, value]) => (value === null ? [] : [`${name.padEnd(10)} ${value}`]))
    .map((line) => (index === 0 ? line : `  ${line}`))
    .join('\n');
}

function formatSigner({ isSignedByNext, issuer, subject }: ShownCertificate): string {
  if (isSignedByNext === null) return 'a certificate that is not in this file';
  if (!isSignedByNext) return paint(process.stdout, 'red', 'NOT the next certificate in this file');
  return issuer === subject ? 'itself' : 'the next certificate in this file';
}
