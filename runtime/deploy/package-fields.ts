/** Expresses the manifest of a package as keys of a project file. */
import {
  drainsStreams,
  manifestView,
  type SporeManifest,
} from '../../machines/workload/manifest.schema.ts';
import { limitsOf } from '../../machines/workload/resource-limits.schema.ts';
import { MANIFEST_FIELDS } from './apps-file.ts';

/** A manifest does not say where its command came from, so the owner needs enough to recognize it. */
function commandIn({ runtime, image }: SporeManifest): string {
  const words = [...(image?.entrypoint ?? []), runtime.command ?? [], ...runtime.args].flat();
  const count = Math.max(0, words.length - 1);
  return `${words[0] ?? 'the packed program'} with ${count} argument${count === 1 ? '' : 's'}`;
}

/**
 * Returns the keys that give a new package the same settings, and the names of those that are
 * withheld because they can contain secrets. `edge.basicAuth` keeps a placeholder that is not a valid
 * password, so that a new package cannot be built without a decision about it.
 */
export function packageFields(manifest: SporeManifest) {
  const { release, backup, onRenewal, image, ...view } = manifestView(manifest);
  const { command, headers, ...health } = view.health;
  const { cpuMilli, memoryMb, processes } = limitsOf(view.nutrients);
  const hasRenewalCommand = typeof onRenewal === 'object' && 'command' in onRenewal;
  // For a web app, writing the default drain time changes how streams are drained.
  const isWeb = (view.type ?? 'web') === 'web' && view.schedule === undefined;

  const fields = {
    ...Object.fromEntries(Object.entries(view).filter(([key]) => MANIFEST_FIELDS.includes(key))),
    ...(isWeb && !drainsStreams(manifest) && { drainTimeoutMs: undefined }),
    ...(!hasRenewalCommand && { onRenewal }),
    ...(image && { user: image.user, volumes: image.volumes, links: image.links }),
    health,
    nutrients: { cpu_milli: cpuMilli, memory_mb: memoryMb, processes },
  };
  const withheld = Object.entries({
    [`${image ? 'command and entrypoint' : 'command'} (${commandIn(manifest)})`]: true,
    [`the commands of the processes ${Object.keys(view.processes ?? {}).join(', ')}`]:
      view.processes,
    [image ? 'release or once' : 'release']: release,
    files: image?.files.length,
    backup,
    'health.command': command,
    'health.headers': headers,
    'onRenewal.command': hasRenewalCommand,
    'edge.basicAuth (replace its placeholder, or delete it if mesh.json has the passwords)':
      view.edge?.basicAuth,
  }).flatMap(([name, isSet]) => (isSet ? name : []));

  // The copy has no undefined values, so that it equals what a file gives.
  return { fields: JSON.parse(JSON.stringify(fields)) as Record<string, unknown>, withheld };
}
