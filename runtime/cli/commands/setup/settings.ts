/** Creates and edits a server's `/etc/mycelium-mesh/mesh.toml` for `mesh setup`. */
import { isDeepStrictEqual } from 'node:util';
import { parse, stringify } from 'smol-toml';
import { LOCAL_PROXIES } from '../../../mesh/ingress/proxy-trust.ts';
import { SYSTEM_CONFIG, SYSTEM_HOME } from '../../config.ts';
import { type ProjectFile, mergeSettings, parseProjectFile } from '../../config.schema.ts';
import { checkListen } from '../../serving-options.ts';

export type SettingValue = string | number | readonly string[];

const HEADER = `# Settings of the mesh of this machine, with its state in ${SYSTEM_HOME}.
# After a change: sudo mesh service install --config ${SYSTEM_CONFIG}
`;
/** The default port for local requests. */
const PORT = 8080;
const HTTP = [':80'];
const HTTPS = [':80', ':443'];

export interface Wanted {
  /** Values by their key in the file. */
  readonly values: Readonly<Record<string, SettingValue>>;
  readonly isBehindProxy: boolean;
}

/**
 * Applies the wanted values to the file's text, which is unchanged if it already has them. A new
 * server listens on port 80, and also on 443 if it can request certificates. Throws
 * MESH_ERR_CLI_CONFIG_INVALID, or MESH_ERR_CLI_USAGE for conflicting values.
 */
export function changedSettings(before: string | null, { values, isBehindProxy }: Wanted): string {
  const known = before === null ? {} : (parseProjectFile(before, SYSTEM_CONFIG), parse(before));
  const wanted: Record<string, SettingValue | undefined> = { ...values };
  const hasEmail = 'acme_email' in { ...known, ...values };
  // Custom listen addresses are preserved.
  const isDefault = known['listen'] === undefined || isDeepStrictEqual(known['listen'], HTTP);
  // The Debian package ships a file without any settings.
  const isUntouched = Object.keys(known).length === 0;
  if (isBehindProxy)
    // Write the port explicitly, so that the next setup does not treat the file as untouched.
    Object.assign(wanted, {
      port: wanted['port'] ?? known['port'] ?? PORT,
      // The web server is on this computer. Any other value is the user's own.
      trusted_proxies:
        wanted['trusted_proxies'] ?? known['trusted_proxies'] ?? LOCAL_PROXIES.join(', '),
      listen: undefined,
      acme_email: undefined,
    });
  else if (wanted['listen'] === undefined && (isUntouched || (hasEmail && isDefault)))
    wanted['listen'] = hasEmail ? HTTPS : HTTP;
  let text = before ?? HEADER;
  for (const [key, value] of Object.entries(wanted)) text = withSetting(text, key, value);
  checkListen(parseSettings(text));
  return text;
}

/** Throws MESH_ERR_CLI_USAGE for an invalid value. */
export const checkFlags = (flags: Readonly<Record<string, string | boolean | undefined>>): void =>
  void mergeSettings({
    flags,
    environment: {},
    project: {},
    projectFolder: '/',
    projectFile: null,
  });

/** Returns the effective settings for a configuration file's text. */
export const parseSettings = (text: string) =>
  mergeSettings({
    flags: {},
    environment: {},
    project: parseProjectFile(text, SYSTEM_CONFIG) satisfies ProjectFile,
    projectFolder: '/etc/mycelium-mesh',
    projectFile: SYSTEM_CONFIG,
  });

/** Sets one key. Preserves comments and order if the change affects a single line. */
function withSetting(text: string, key: string, value: SettingValue | undefined): string {
  const before = parse(text);
  if (isDeepStrictEqual(before[key], value)) return text;
  const { [key]: _, ...others } = before;
  const after = value === undefined ? others : { ...others, [key]: value };
  const line = value === undefined ? '' : stringify({ [key]: value });
  const lines = text.split('\n');
  const at = lines.findIndex((one) => new RegExp(`^\\s*${key}\\s*=`).test(one));
  // Insert before the first table header, because any later key would belong to that table.
  const table = lines.findIndex((one) => /^\s*\[/.test(one));
  const end = table === -1 ? lines.length - 1 : table;
  const edited = lines.toSpliced(
    at === -1 ? end : at,
    at === -1 ? 0 : 1,
    ...line.split('\n').slice(0, -1),
  );
  try {
    const result = edited.join('\n');
    // The parser's objects have no prototype.
    if (isDeepStrictEqual({ ...parse(result) }, after)) return result;
  } catch {
    // The old value spanned several lines, so rewrite the whole file.
  }
  return stringify(after);
}
