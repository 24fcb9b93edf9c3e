/** What a check before an upgrade can see of a deployed app. */
import { existsSync, readFileSync, readlinkSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import type { SporeManifest } from '../../../../../machines/workload/manifest.schema.ts';
import type { MeshControl } from '../../../../mesh/control/mesh-control.ts';
import type { AppStatus, MeshInfo } from '../../../../workload/mesh-status.ts';
import { readEnvironment } from '../../../../workload/process/proc.ts';
import { mergeSettings, readProjectFile } from '../../../config.schema.ts';

export type Control = Pick<MeshControl, 'apps' | 'history' | 'settings'>;

export interface Deployed extends AppStatus {
  readonly control: Control;
  readonly mesh: MeshInfo;
  readonly manifest: SporeManifest;
}

/** What changes for the app, and what to do about it. A `refusal` blocks the upgrade. */
export type Finding = string | { readonly refusal: string };

export type Check = (deployed: Deployed) => readonly Finding[] | Promise<readonly Finding[]>;

/** The configuration of the next runtime, which inherits the running one's arguments and environment. */
export function nextSettings({ pid }: MeshInfo) {
  const environment = Object.fromEntries(readEnvironment(pid) ?? []);
  const [, flag] =
    /\0--config[\0=]([^\0]+)/.exec(readFileSync(`/proc/${pid}/cmdline`, 'utf8')) ?? [];
  const named = flag ?? environment['MESH_CONFIG'] ?? 'mesh.toml';
  const file = resolve(readlinkSync(`/proc/${pid}/cwd`), named);
  const project = existsSync(file) ? readProjectFile(file) : {};
  return mergeSettings({
    flags: {},
    environment,
    project,
    projectFolder: dirname(file),
    projectFile: file,
  });
}
