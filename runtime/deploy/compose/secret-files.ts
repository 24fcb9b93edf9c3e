/** Turns the secret files of a compose service into secrets of its app, and keeps them out of its package. */
import { isUtf8 } from 'node:buffer';
import { readFileSync, statSync } from 'node:fs';
import { basename, dirname, relative, resolve } from 'node:path';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { secretMountOf } from '../../../machines/workload/image.schema.ts';
import { variables } from '../../workload/fabric/arguments.schema.ts';
import { scanFolder } from '../../workload/spore/list-folder.ts';
import type { Compose } from './load.ts';
import { privateFiles } from './mounts.ts';
import type { Service } from './service.ts';

/** The longest secret that the mesh stores. */
const BYTES_MAX = 97_000;

/** Returns undefined if the file is missing, or cannot be a secret. */
function readSecret(path: string): string | undefined {
  const stat = statSync(path, { throwIfNoEntry: false });
  if (stat?.isFile() !== true || stat.size > BYTES_MAX) return undefined;
  try {
    const bytes = readFileSync(path);
    return isUtf8(bytes) && !bytes.includes(0) ? bytes.toString() : undefined;
  } catch {
    // Often only root can read it. The draft says so, and `mesh apply` asks for the secret.
    return undefined;
  }
}

/**
 * Adds the files to the service's secrets, and returns their names. A container finds such a secret at
 * its usual path. Any other app gets its path in the variables that had the path in the container.
 */
export function addSecretFiles(compose: Compose, service: Service): string[] {
  const { image, env, secrets, mounts, unconverted } = service;
  const added = new Set<string>();
  for (const { name, source, target } of mounts.secrets) {
    const path = source && resolve(compose.folder, source);
    const value = path ? readSecret(path) : compose.secretValues.get(name);
    if (path && value === undefined)
      unconverted.push(
        `The secret file ${source} is missing, unreadable, binary, or larger than ${BYTES_MAX} bytes.`,
      );

    const pointing = [...env, ...secrets].flatMap(([key, one]) => (one === target ? key : []));
    const isFree = (key: string): boolean =>
      variables.safeParse({ [key]: '' }).success &&
      (pointing.includes(key) || !(env.has(key) || secrets.has(key)));
    const usual = `${basename(target)}_FILE`;
    const isMounted = image !== undefined && secretMountOf(usual) === target && isFree(usual);

    let names = isMounted ? [usual] : pointing;
    if (names.length === 0) {
      let key = `${name.toUpperCase().replaceAll(/\W/g, '_').slice(0, 100)}_FILE`;
      for (let nth = 1; !isFree(key); nth++) key = `COMPOSE_${nth}_FILE`;
      unconverted.push(`The secret ${name} is no longer at ${target}. Its path is in $${key}.`);
      names = [key];
    }
    for (const key of names) {
      env.delete(key);
      secrets.set(key, value);
      added.add(key);
    }
  }
  return [...added];
}

/** Reports the env files and secret files that would be packed with a folder, and so stored without encryption. */
export function reportPackedSecrets(compose: Compose, service: Service): void {
  const { image, fields, mounts, unconverted } = service;
  const sources = image === undefined ? [String(fields['source'])] : Object.values(mounts.files);
  for (const source of sources) {
    const folder = resolve(compose.folder, source);
    const inside = [...privateFiles(compose)]
      .filter((path) => `${dirname(path)}/`.startsWith(`${folder}/`))
      .map((path) => relative(folder, path));
    const isPacked = image === undefined && inside.length > 0 ? packedIn(folder) : () => true;
    const advice = image === undefined ? `Add /PATH to ${source}/.meshignore.` : 'Move it.';
    for (const path of inside.filter(isPacked))
      unconverted.push(
        `${source}/${path} would be packed without encryption. ${advice.replace('PATH', () => path)}`,
      );
  }
}

function packedIn(folder: string): (path: string) => boolean {
  try {
    const packed = new Set(scanFolder(folder).files.map(({ path }) => path));
    return (path) => packed.has(path);
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    // `mesh apply` reports why the folder cannot be packed.
    return (path) => basename(path) !== '.env';
  }
}
