import type { OptionSpec } from './command.ts';
import { addressText, coversAddress } from '../edge/listen-address.ts';
import type { Settings } from './config.ts';
import { cliError } from './errors.ts';
import { NODE_PEER } from './commands/gossip/table.ts';
import { SEVERAL_MACHINES } from './commands/node/table.ts';

/** Options shared by `mesh up` and `mesh dev`. */
export const SERVING: readonly OptionSpec[] = [
  {
    flags: '-p, --port <port>',
    summary: 'port of the edge on 127.0.0.1 (MESH_PORT, default 8080)',
  },
  {
    flags: '-n, --nodes <count>',
    summary: 'number of agents in this process (MESH_NODES, default 3)',
  },
  {
    flags: '--trusted-proxies <addresses>',
    summary: 'proxies in front to believe, such as 10.0.0.0/8, or none (default this machine)',
  },
  {
    flags: '--proxy-protocol',
    summary: 'they begin each connection by a PROXY header, version 1 or 2',
  },
  { flags: '--access-log <on|off>', summary: 'log each request (default on)' },
  {
    flags: '--edge-threads <count>',
    summary: 'processor cores for the edge: 0 for all (default 1)',
  },
  { flags: '--connections-max <count>', summary: 'clients of the edge at once (default 10000)' },
  { flags: '--body-bytes-max <bytes>', summary: 'largest request body (default 0, no limit)' },
  {
    flags: '--head-bytes-max <bytes>',
    summary: 'largest request or response head (default 65536)',
  },
  { flags: '--fields-max <count>', summary: 'most fields in a head (default 1000)' },
  { flags: '--response-timeout-ms <ms>', summary: 'time for an app to respond (default 60000)' },
  {
    flags: '--allow-root <apps>',
    summary: 'let these apps run as root, if the mesh does and their manifests ask for it',
  },
  {
    flags: '--page-host <host>',
    summary: 'show the page of the mesh there, by HTTPS and with logins (MESH_PAGE_HOST)',
  },
  {
    flags: '--admin-port <port>',
    summary: 'serve /metrics, /livez and /readyz on this port of 127.0.0.1',
  },
];

/** Options that expose the edge to remote clients. */
const PUBLIC: readonly OptionSpec[] = [
  {
    flags: '--listen <address>',
    summary: 'serve hosts of apps at :PORT or ADDRESS:PORT, too (MESH_LISTEN)',
    isList: true,
  },
  {
    flags: '--email <address>',
    summary: "serve them by HTTPS, with certificates of Let's Encrypt (MESH_ACME_EMAIL)",
  },
  {
    flags: '--certificate <cert:key>',
    summary: 'serve them by HTTPS with this certificate, from two PEM files (MESH_CERTIFICATES)',
    isList: true,
  },
  {
    flags: '--acme-directory <url>',
    summary: 'order certificates there: an https URL, production or staging (default production)',
  },
  {
    flags: '--acme-eab-kid <id>',
    summary: 'key id for an authority that binds accounts, such as ZeroSSL (MESH_ACME_EAB_KID)',
  },
  {
    flags: '--acme-eab-key-file <file>',
    summary: 'file with the HMAC key of that id (MESH_ACME_EAB_KEY_FILE)',
  },
  {
    flags: '--hsts-seconds <seconds>',
    summary: 'tell browsers to come by HTTPS only, for so long (default 0, no)',
  },
];

export const ALLOW_SEND: OptionSpec = {
  flags: '--allow-send',
  summary: 'allow `mesh send`; every event is logged',
};

/** The options of `mesh up`. */
export const UP_OPTIONS: readonly OptionSpec[] = [
  ...SERVING,
  ...PUBLIC,
  ...NODE_PEER,
  ALLOW_SEND,
  ...SEVERAL_MACHINES,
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
    summary: 'what to do with instances when this process dies (default keep)',
    choices: ['keep', 'kill'],
  },
];

/**
 * Throws MESH_ERR_CLI_USAGE if the listen options conflict, or configure something that no client
 * can reach.
 */
export function checkListen({ edge, port }: Settings): void {
  const { listen, acme, certificateFiles, proxyProtocol, trustedProxies } = edge;
  if (proxyProtocol === true && trustedProxies?.length === 0)
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      'The PROXY protocol is for trusted proxies, and there are none: set --trusted-proxies.',
    );
  const own = { host: '127.0.0.1', port };
  const same = listen?.find((address) => port !== 0 && coversAddress(address, own));
  if (same !== undefined)
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      `--listen ${addressText(same)} takes port ${port}, where the mesh serves this machine: ` +
        'choose another one for that with --port.',
    );
  if (listen === undefined && (acme ?? certificateFiles) !== undefined)
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      'HTTPS is set up, but only for this machine: add --listen :80 --listen :443.',
    );
}
