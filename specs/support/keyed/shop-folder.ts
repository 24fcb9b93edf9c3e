/** Folders of apps with packages in them, made without a registry. */
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../built-package.ts';

/** Copies a package of this checkout into `folder`, with all that it needs. */
export function install(folder: string, name: string): void {
  const from = join(ROOT, 'node_modules', name);
  cpSync(from, join(folder, 'node_modules', name), { recursive: true });
  const { dependencies = {} } = JSON.parse(readFileSync(join(from, 'package.json'), 'utf8'));
  for (const other of Object.keys(dependencies)) install(folder, other);
}

/** The ticket shop without a package.json. `actors`: the built package of that name. */
export function copyTicketShop(folder: string, actors: string): void {
  cpSync(join(ROOT, 'specs/examples/ticket-shop'), folder, { recursive: true });
  cpSync(actors, join(folder, 'node_modules/mycelium-actors'), { recursive: true });
  for (const name of ['xstate', 'pg']) install(folder, name);
}
