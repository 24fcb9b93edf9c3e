/** Commands that list, revoke and rotate the certificates issued by a mesh. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { attemptAll } from '../../../../machines/kernel/attempt-all.ts';
import { parseMeshManifest } from '../../../../machines/coordinator/mesh-manifest.schema.ts';
import {
  FIRST_ROOTS,
  OVERLAP_MS_MIN,
  replaced,
  type Replacement,
  type Root,
} from '../../../../machines/coordinator/roots.ts';
import { durationMs, formatMinute } from '../../../../machines/kernel/quantities.ts';
import { newRootId } from '../../../coordinator/built-in/roots.fs.ts';
import type { IssuedCertificate } from '../../../coordinator/client/issued.fs.ts';
import {
  OVERLAP_MS_DEFAULT,
  OVERLAP_MS_MAX,
} from '../../../mesh/certificates/certificate-operations.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import type { Invocation, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../../library/commands/option-values.ts';
import { originToRecord } from '../../../deploy/origin.ts';
import { counted } from '../../../library/commands/output/format.ts';
import { table } from '../../../library/commands/output/table.ts';
import { amendActiveManifest } from './amend.ts';
import { builtInAddress, folderOf } from './target.ts';

/** Length of a serial number in the list, and the shortest prefix that `revoke` accepts. */
const SERIAL_CHARS = 12;

/** Returns the certificates issued on all servers, newest first. */
async function listIssued({ home, out }: Invocation) {
  const issued = await connectControl(home).issuedCertificates();
  const { certificates, silent: unreachable, notReloading = [] } = issued;
  if (unreachable.length > 0)
    out.note(
      `Cannot reach ${unreachable.join(', ')}, so the certificates issued there are not included.`,
    );
  return { certificates, notReloading };
}

const isUnexpired = ({ notAfter, rootEnd }: IssuedCertificate): boolean =>
  rootEnd !== 'ended' && Date.parse(notAfter) > Date.now();

function formatExpiry({ notAfter, rootEnd = notAfter }: IssuedCertificate): string {
  if (rootEnd === 'ended') return 'expired with its root';
  return rootEnd < notAfter ? `${formatMinute(rootEnd)} (root expires)` : formatMinute(notAfter);
}

export const ls: Run = async (invocation) => {
  const { args, options, out } = invocation;
  const { app } = args;
  const rows = (await listIssued(invocation)).certificates.filter(
    (one) =>
      (app === undefined || one.app === app) && (options['all'] === true || isUnexpired(one)),
  );
  if (rows.length === 0)
    out.note(
      options['all'] === true
        ? 'No certificates have been issued.'
        : 'There are no valid certificates. Use --all to include expired ones.',
    );
  if (rows.length === 0 && !out.json) return;
  const cellsOf = (one: IssuedCertificate): string[] => [
    one.serialNumber.slice(0, SERIAL_CHARS),
    one.app ?? '-',
    one.instance,
    one.machine,
    formatExpiry(one),
  ];
  out.data(rows, () => table(['serial', 'app', 'instance', 'machine', 'until'], rows.map(cellsOf)));
};

/**
 * Replaces the root through the running mesh if its Coordinator is built in, otherwise as the
 * manifest's owner. Resolves to the times of the rotation steps.
 */
async function replaceRoot(invocation: Invocation, replacement: Replacement) {
  const { options, home } = invocation;
  const isNamed = (options['folder'] ?? options['address'] ?? options['manifest']) !== undefined;
  const hasManifest = existsSync(join(folderOf(invocation), 'manifest.json'));
  const isOwner = isNamed || (hasManifest && (await builtInAddress(invocation)) === undefined);
  const roots = isOwner
    ? await replaceAsOwner(invocation, replacement)
    : await connectControl(home).replaceRoot(replacement);
  const expiries = roots.flatMap(({ trustedUntil }) => trustedUntil ?? []).toSorted();
  return { issuesFrom: roots.at(-1)?.issuesFrom ?? '', oldTrustedUntil: expiries.at(-1) ?? '' };
}

async function replaceAsOwner(invocation: Invocation, replacement: Replacement) {
  const [next, nowMs] = [{ id: newRootId() }, Date.now()];
  let roots: readonly Root[] = [];
  await amendActiveManifest(invocation, (manifest) => {
    const after = replaced({ roots: FIRST_ROOTS, ...manifest }, next, replacement, nowMs);
    ({ roots } = after);
    return parseMeshManifest({ ...manifest, ...after });
  });
  return roots;
}

export const rotate: Run = async (invocation) => {
  const { options, out } = invocation;
  const input = text(options['overlap']);
  const overlapMs = input === undefined ? OVERLAP_MS_DEFAULT : (durationMs(input) ?? 0);
  if (overlapMs < OVERLAP_MS_MIN || overlapMs > OVERLAP_MS_MAX)
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      `--overlap must be a duration from 4m to 365d, not "${input}".`,
    );
  const steps = await replaceRoot(invocation, { overlapMs });
  out.data(
    steps,
    () =>
      `The new root is trusted immediately and issues certificates from ${formatMinute(steps.issuesFrom)}. ` +
      `The old root is trusted until ${formatMinute(steps.oldTrustedUntil)}.`,
  );
};

/**
 * Finds the valid certificates that match an app, instance or serial number. Throws
 * MESH_ERR_CLI_USAGE if there are none.
 */
function findCertificates(
  all: readonly IssuedCertificate[],
  given: string,
): readonly IssuedCertificate[] {
  // Also accept OpenSSL's format, with colons.
  const serial = given.replaceAll(':', '').toLowerCase();
  const found = all.filter(
    ({ app, instance, serialNumber }) =>
      app === given ||
      instance === given ||
      (serial.length >= SERIAL_CHARS && serialNumber.startsWith(serial)),
  );
  // All certificates of an instance share one key.
  const holders = new Set(found.map(({ instance }) => instance));
  const alive = all.filter((one) => holders.has(one.instance) && isUnexpired(one));
  if (alive.length > 0) return alive;
  throw cliError('MESH_ERR_CLI_USAGE', `No valid certificate matches "${given}".`, {
    hint: 'Specify an app, an instance or a serial number from `mesh cert ls`.',
  });
}

/**
 * Few programs check revocation lists, but all of them check their trusted roots. Revocation
 * therefore replaces the root as quickly as possible, and denies the revoked instances a
 * certificate from the new root.
 */
export const revoke: Run = async (invocation) => {
  const { args, home, out } = invocation;
  const control = connectControl(home);
  const issued = await listIssued(invocation);
  const certificates = findCertificates(issued.certificates, args['what'] ?? '');
  const holders = new Set(certificates.map(({ instance }) => instance));
  // Only running instances matter: an exited one requests nothing, and the edge uses a new key for
  // each certificate.
  const running = (await control.ps()).filter(({ instance }) => holders.has(instance));
  const revoked = running.map(({ instance }) => instance);
  const steps = await replaceRoot(invocation, { overlapMs: OVERLAP_MS_MIN, revoked });
  const restarted = [...new Set(running.map(({ app }) => app))];
  const serialNumbers = certificates.map(({ serialNumber }) => serialNumber);
  const notReloading = issued.notReloading.filter((app) => !restarted.includes(app));
  out.data(
    { serialNumbers, restarted, notReloading, ...steps },
    () =>
      `Revoked ${counted(serialNumbers.length, 'certificate')}. The revocation takes effect at ` +
      `${formatMinute(steps.oldTrustedUntil)}, when the old root expires.`,
  );
  if (notReloading.length > 0)
    out.warn(
      `Every other certificate is replaced too, and the mesh does not make these apps reload theirs: ${notReloading.join(', ')}. ` +
        'If one of them reads MESH_CERT_FILE or MESH_CA_FILE only at startup, restart it after that time, and set "onRenewal" for it.',
    );
  await attemptAll(restarted, async (app) => {
    await control.restart(app, originToRecord());
    out.note(`Restarting ${app} with a new key. Check it with: mesh status ${app}`);
  });
};
