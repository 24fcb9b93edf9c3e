import type { OptionSpec } from './command.ts';
import { addressText, coversAddress } from '../edge/listen-address.ts';
import type { Settings } from './config.ts';
import { cliError } from './errors.ts';
import { MESH_PEER_OPTIONS } from './commands/gossip/table.ts';
import { MULTI_SERVER_OPTIONS } from './commands/node/table.ts';

/** Options shared by `mesh up` and `mesh dev`. */
export const SERVING_OPTIONS: readonly OptionSpec[] = [
  {
    flags: '-p, --port <port>',
    summary: 'port of the reverse proxy on 127.0.0.1 (MESH_PORT, default 8080)',
  },
  {
    flags: '-n, --nodes <count>',
    summary: 'number of agents in this process (MESH_NODES, default 3)',
  },
  {
    flags: '--trusted-proxies <addresses>',
    summary: 'upstream proxies to trust, such as 127.0.0.1 or 10.0.0.0/8 (default: none)',
  },
  {
    flags: '--proxy-protocol',
    summary: 'expect a PROXY protocol header (v1 or v2) from trusted proxies',
  },
  { flags: '--access-log <on|off>', summary: 'log each request (default on)' },
  {
    flags: '--edge-threads <count>',
    summary: 'CPU cores for the reverse proxy; 0 uses all (default 1)',
  },
  {
    flags: '--connections-max <count>',
    summary: 'maximum concurrent client connections (default 10000)',
  },
  { flags: '--body-bytes-max <bytes>', summary: 'maximum request body size (default 0, no limit)' },
  {
    flags: '--head-bytes-max <bytes>',
    summary: 'maximum size of request or response headers (default 65536)',
  },
  { flags: '--fields-max <count>', summary: 'maximum number of header fields (default 1000)' },
  {
    flags: '--response-timeout-ms <ms>',
    summary: 'maximum time for an app to respond (default 60000)',
  },
  {
    flags: '--allow-root <apps>',
    summary: 'let these apps run as root, if the mesh runs as root and their manifests request it',
  },
  {
    flags: '--page-host <host>',
    summary: 'serve the dashboard on this domain, over HTTPS and with logins (MESH_PAGE_HOST)',
  },
  {
    flags: '--admin-port <port>',
    summary: 'serve /metrics, /livez and /readyz on this port of 127.0.0.1',
  },
];

/** Options that expose the edge to remote clients. */
const PUBLIC_OPTIONS: readonly OptionSpec[] = [
  {
    flags: '--listen <address>',
    summary: 'also serve app domains on :PORT or ADDRESS:PORT (MESH_LISTEN)',
    isList: true,
  },
  {
    flags: '--email <address>',
    summary:
      "enable HTTPS with Let's Encrypt certificates, using this contact address (MESH_ACME_EMAIL)",
  },
  {
    flags: '--certificate <cert:key>',
    summary: 'enable HTTPS with your own certificate and key, as PEM files (MESH_CERTIFICATES)',
    isList: true,
  },
  {
    flags: '--acme-directory <url>',
    summary:
      'ACME server for certificates: an https URL, production or staging (default production)',
  },
  {
    flags: '--acme-eab-kid <id>',
    summary:
      'key id for a CA that requires external account binding, such as ZeroSSL (MESH_ACME_EAB_KID)',
  },
  {
    flags: '--acme-eab-key-file <file>',
    summary: 'file with the HMAC key for that id (MESH_ACME_EAB_KEY_FILE)',
  },
  {
    flags: '--hsts-seconds <seconds>',
    summary: 'HSTS max-age: how long browsers must use only HTTPS (default 0, off)',
  },
];

export const ALLOW_SEND: OptionSpec = {
  flags: '--allow-send',
  summary: 'allow `mesh send`; every event is logged',
};

/** The options of `mesh up`. */
export const UP_OPTIONS: readonly OptionSpec[] = [
  ...SERVING_OPTIONS,
  ...PUBLIC_OPTIONS,
  ...MESH_PEER_OPTIONS,
  ALLOW_SEND,
  ...MULTI_SERVER_OPTIONS,
  {
    flags: '--coordinator <address>',
    summary: 'HOST:PORT of your own Coordinator, or none (MESH_COORDINATOR, default built-in)',
  },
  {
    flags: '--coordinator-key <hex>',
    summary: 'public key of that Coordinator, in hex (MESH_COORDINATOR_KEY)',
  },
  {
    flags: '--on-runtime-death <what>',
    summary: 'what happens to instances when this process dies (default keep)',
    choices: ['keep', 'kill'],
  },
];

/** Extracts `edge-threads` from `--edge-threads <count>`. */
export const flagOf = (flags: string): string => /--([\w-]+)/.exec(flags)?.[1] ?? '';
export const keyOf = (flag: string): string =>
  flag.replace(/-(\w)/g, (_, letter: string) => letter.toUpperCase());

/** The `mesh up` options that apply to a server. Setup writes them to the server configuration. */
const SETTING_NAMES = [
  'listen',
  'email',
  'acme-directory',
  'hsts-seconds',
  'port',
  'trusted-proxies',
  'access-log',
  'edge-threads',
  'connections-max',
  'body-bytes-max',
  'response-timeout-ms',
  'admin-port',
];

export const SETTING_OPTIONS: readonly OptionSpec[] = SETTING_NAMES.flatMap((name) =>
  UP_OPTIONS.filter(({ flags }) => flagOf(flags) === name),
);

/**
 * Throws MESH_ERR_CLI_USAGE if the listen options conflict, or configure something that no client
 * can reach.
 */
export function checkListen({ edge, port }: Settings): void {
  const { listen, acme, certificateFiles, proxyProtocol, trustedProxies } = edge;
  if (proxyProtocol === true && trustedProxies?.length === 0)
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      'The PROXY protocol requires trusted proxies, but none are configured. Set --trusted-proxies.',
    );
  const own = { host: '127.0.0.1', port };
  const same = listen?.find((address) => port !== 0 && coversAddress(address, own));
  if (same !== undefined)
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      `--listen ${addressText(same)} conflicts with port ${port}, on which the mesh serves local clients. ` +
        'Choose another local port with --port.',
    );
  if (listen === undefined && (acme ?? certificateFiles) !== undefined)
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      'HTTPS is configured, but the mesh listens on localhost only. Add --listen :80 --listen :443.',
    );
}
