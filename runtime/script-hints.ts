/**
 * Translates the hints of errors for scripts. Hints are written for the `mesh` command, which shares the implementation,
 * so they name its commands and flags. Every exported function of the platform passes its errors through `forScript`.
 */
import { CodedError } from '../machines/kernel/coded-error.ts';

/** The function that does the work of a command. Other commands stay in a hint, because they also work beside a script. */
const FUNCTIONS: Readonly<Record<string, string>> = {
  build: 'packSpore',
  keygen: 'generateKey',
  publish: 'publishSpore',
  up: 'startMesh',
  'trust add': 'trustKey',
  'trust ls': 'listTrustedKeys',
  'coordinator allow': 'allowSpore',
  'coordinator init': 'openCoordinator',
  'coordinator recover': 'recoverCoordinator',
  'coordinator set-manifest': 'setManifest',
  'coordinator start': 'openCoordinator',
  'peer add': 'peer.addPeer',
  'peer invite': 'invitePeer',
  'peer join': 'joinPeer',
  'peer ls': 'peer.peers',
  'peer rm': 'peer.removePeer',
  'peer start': 'startPeer',
};

/** Options whose name is not that of the flag in camel case. */
const RENAMED: Readonly<Record<string, string>> = {
  timeout: 'timeoutMs',
  'public-url': 'publicUrls',
  listen: 'edge.listen',
};

/** Errors for which a script has a different remedy. It replaces a hint that names a command or flag. */
const REMEDIES: Readonly<Record<string, string>> = {
  MESH_ERR_CLI_USAGE: 'Check the options of the call against the API reference.',
  MESH_ERR_CLI_PROJECT_FAILED: 'See the remaining changes with the option `dryRun`.',
  MESH_ERR_CONTROL_UNREACHABLE: 'Start the mesh first, or correct the option `home`.',
  MESH_ERR_CONTROL_ALREADY_RUNNING:
    'Stop the other process, or choose another `home`. To use a running mesh, call `connectMesh`.',
  MESH_ERR_COORDINATOR_MANIFEST_CONFLICT:
    'Call `getManifest`, merge your changes, and pass its `transition` as the option `previous`.',
  MESH_ERR_FABRIC_HOST_TAKEN:
    'Choose another host or path, or move it to this app with the option `takesHosts`.',
  MESH_ERR_FABRIC_OLDER: 'Call `mesh.rollback`, or deploy it without the option `newerOnly`.',
  MESH_ERR_PEER_RELAY: 'Set the option `relay` to http://HOST:PORT.',
};

/** A command in backticks or at the end of a sentence, or a flag that follows one of a few words and so belongs to no command. */
const COMMAND_OR_FLAG =
  /`mesh ([^`]+)`|(?<=: )mesh (.+)$|(?<=\b(?:with|without|use|add|or|and|[Ss]et|Omit) )(`?)--([a-z-]+)(?: [A-Z]+\b)?\3/g;

const optionOf = (flag: string): string =>
  `the option \`${RENAMED[flag] ?? flag.replaceAll(/-(\w)/g, (_, next: string) => next.toUpperCase())}\``;

function callOf(command: string): string | undefined {
  const [first = '', second] = command.split(' ');
  const name = FUNCTIONS[`${first} ${second}`] ?? FUNCTIONS[first];
  const [, flag] = / --([a-z-]+) [A-Z]/.exec(command) ?? [];
  return name && `\`${name}\`${flag ? ` and ${optionOf(flag)}` : ''}`;
}

/** What a script needs to know on its second run, by the start of the command's hint. */
const SECOND_RUN: readonly (readonly [hint: string, instead: string])[] = [
  [
    'Choose another name, or move the existing key',
    'To use the existing key, pass `reuse: true` to `generateKey`.',
  ],
  [
    'Choose another name, or remove the existing peer',
    'To keep the existing contact, pass `reuse: true` to `invitePeer`.',
  ],
  [
    'Start it with `mesh coordinator start`',
    'Call `openCoordinator`, which creates or starts it, or choose another `folder`.',
  ],
];

export function scriptHint({ code, hint }: Pick<CodedError, 'code' | 'hint'>): string {
  const [, instead] = SECOND_RUN.find(([start]) => hint.startsWith(start)) ?? [];
  if (instead !== undefined) return instead;
  const isGeneric = code !== 'MESH_ERR_CLI_USAGE' || hint.includes('--help');
  if (isGeneric && /`mesh |--/.test(hint) && code in REMEDIES) return REMEDIES[code] ?? hint;
  return hint.replaceAll(
    COMMAND_OR_FLAG,
    (text, quoted?: string, last?: string, _tick?: string, flag?: string) =>
      flag === undefined ? (callOf(quoted ?? last ?? '') ?? text) : optionOf(flag),
  );
}

/** Throws the error again, after translating its hint and those of its causes. */
export function forScript(thrown: unknown): never {
  for (let error = thrown; error instanceof CodedError; error = error.cause)
    Object.assign(error, { hint: scriptHint(error) });
  throw thrown;
}

/** Makes the asynchronous methods of a service reject through `forScript`. */
export function withScriptHints<Service extends object>(service: Service): Service {
  for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(service)))
    if (typeof value === 'function')
      Reflect.set(service, name, (...args: unknown[]) => {
        const result: unknown = Reflect.apply(value, service, args);
        return result instanceof Promise ? result.catch(forScript) : result;
      });
  return service;
}
