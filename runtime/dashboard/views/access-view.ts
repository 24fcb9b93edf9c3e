/**
 * Describes the allowed connections, based on the endpoints, the certificates and the current
 * manifest. For an app's own port, it reports what the edge does and what the package's manifest
 * declares.
 */
import { appIdentity } from '../../coordinator/app-identity.ts';
import type { CoordinatorView, PolicyEntry } from '../../coordinator/coordinator-view.ts';
import { addressText } from '../../edge/listen-address.ts';
import type { AppStatus, CertificateView } from '../../workload/mesh-status.ts';
import type { AccessLine } from '../ui/views.types.ts';

/** The most apps to list. */
export const ACCESS_APPS_MAX = 100;
/** The most names to list in one sentence. */
const NAMES_MAX = 4;

/** The input of `accessLines`. */
export interface AccessFacts {
  readonly edgeUrl: string;
  readonly apps: readonly Pick<AppStatus, 'app' | 'plan' | 'endpoints'>[];
  /** Empty for a mesh without a Coordinator. */
  readonly certificates: readonly CertificateView[];
  readonly coordinator: CoordinatorView | undefined;
}

/**
 * Returns the connections in the order that a request travels: clients, edge, apps, Coordinator,
 * owners.
 */
export function accessLines(facts: AccessFacts): readonly AccessLine[] {
  const { certificates, coordinator } = facts;
  const apps = facts.apps.toSorted((a, b) => (a.app < b.app ? -1 : 1)).slice(0, ACCESS_APPS_MAX);
  return [
    clientsLine(facts.edgeUrl),
    ...apps.map((one) => appLine(one, certificates)),
    ...instancesLine(certificates, facts.apps),
    ...(coordinator ? coordinatorLines(coordinator, facts.apps) : []),
  ];
}

const isValid = ({ state }: CertificateView): boolean => state === 'valid' || state === 'renewing';

const isSecure = ({ url }: { readonly url: string }): boolean => url.startsWith('https:');

function clientsLine(edgeUrl: string): AccessLine {
  const { hostname, host } = new URL(edgeUrl);
  const callers = isLoopback(hostname)
    ? 'Any process on this server'
    : `Anyone who can reach ${host}`;
  return {
    from: { name: 'clients', spiffeId: null },
    to: { name: 'edge', spiffeId: null },
    over: 'plain HTTP',
    guard: 'open',
    meaning: `${callers} can send requests to every app.`,
  };
}

const isLoopback = (host: string): boolean =>
  host === 'localhost' || host === '[::1]' || /^127\.\d+\.\d+\.\d+$/.test(host);

/**
 * The connection from the edge to an app. During a rollout, plain HTTP and TLS instances may serve
 * side by side.
 */
function appLine(
  { app, endpoints }: AccessFacts['apps'][number],
  certificates: readonly CertificateView[],
): AccessLine {
  const edge = certificates.find((one) => one.app === null);
  const own = certificates.find((one) => one.app === app && isValid(one));
  const secure = endpoints.filter(isSecure).length;
  const line = {
    from: { name: 'edge', spiffeId: edge?.spiffeId ?? null },
    to: { name: app, spiffeId: own?.spiffeId ?? null },
  };
  if (endpoints.length === 0) {
    const meaning = `${app} has no healthy instances, so the edge sends it no requests.`;
    return { ...line, over: 'nothing', guard: 'silent', meaning };
  }
  if (secure === 0) {
    const meaning = `The edge connects to ${app} over plain HTTP, and so can any process on this server.`;
    return { ...line, over: 'plain HTTP', guard: 'open', meaning };
  }
  if (edge === undefined || !isValid(edge)) {
    const why = `the edge has no valid certificate (${edge?.state ?? 'none'})`;
    const meaning = `${app} requires TLS, but ${why}, so it sends ${app} no requests.`;
    return { ...line, over: 'mutual TLS', guard: 'broken', meaning };
  }
  const tlsText = `The edge connects to ${app} over TLS and accepts only the identity workload/${app}.`;
  if (secure < endpoints.length) {
    const plain = `${endpoints.length - secure} of ${endpoints.length} instances`;
    const meaning = `${tlsText} Any process on this server can reach ${plain} over plain HTTP.`;
    return { ...line, over: 'mutual TLS, plain HTTP', guard: 'open', meaning };
  }
  const meaning = `${tlsText} ${app} is expected to reject clients without a mesh certificate.`;
  return { ...line, over: 'mutual TLS', guard: 'proven', meaning };
}

/** The connections between instances. Omitted if no instance has requested a certificate. */
function instancesLine(
  certificates: readonly CertificateView[],
  apps: AccessFacts['apps'],
): readonly AccessLine[] {
  const requested = certificates.filter(({ app }) => app !== null);
  if (requested.length === 0) return [];
  const holders = requested.filter(isValid);
  const secure = apps.filter(({ endpoints }) => endpoints.some(isSecure)).map(({ app }) => app);
  const named = requested
    .filter((one) => !isValid(one))
    .map(({ instance, state }) => `${instance ?? ''} (${state})`);
  const refused = named.length === 0 ? '' : ` No valid certificate: ${listed(named)}.`;
  return [
    {
      from: { name: 'instances', spiffeId: null },
      to: { name: 'instances', spiffeId: null },
      over: 'mutual TLS',
      guard: holders.length > 0 && secure.length > 0 ? 'proven' : 'silent',
      meaning: holdersText(holders, secure) + refused,
    },
  ];
}

function holdersText(holders: readonly CertificateView[], secure: readonly string[]): string {
  if (holders.length === 0) return 'No instance has a mesh certificate.';
  const summary = `Instances with a mesh certificate: ${perApp(holders)}`;
  return secure.length === 0
    ? `${summary}. No app serves TLS, so the certificates are not checked.`
    : `${summary}. A mesh certificate is expected for connections to ${listed(secure)}.`;
}

/** Formats instance counts: `2 of hello and 1 of shop`. */
function perApp(holders: readonly CertificateView[]): string {
  const counts = new Map<string, number>();
  for (const { app } of holders) counts.set(app ?? '', (counts.get(app ?? '') ?? 0) + 1);
  return listed([...counts].map(([app, count]) => `${count} of ${app}`));
}

function listed(names: readonly string[], last: 'and' | 'or' = 'and'): string {
  const hidden = names.length - NAMES_MAX;
  const items = hidden > 0 ? [...names.slice(0, NAMES_MAX), `${hidden} more`] : names;
  return items.length < 2
    ? items.join('')
    : `${items.slice(0, -1).join(', ')} ${last} ${items.at(-1)}`;
}

function coordinatorLines(
  coordinator: CoordinatorView,
  apps: AccessFacts['apps'],
): readonly AccessLine[] {
  const spiffeId = coordinator.certificate?.spiffeId ?? null;
  const to = { name: 'Coordinator', spiffeId };
  const requestLine: AccessLine = {
    from: { name: 'instances, edge', spiffeId: null },
    to,
    over: 'attested TLS',
    ...certificatesFor(coordinator, apps),
  };
  const publicLine = coordinator.address && {
    from: { name: 'clients', spiffeId: null },
    to,
    over: 'TLS' as const,
    guard: 'open' as const,
    meaning: `Anyone who can reach ${addressText(coordinator.address)} can read the Coordinator's status and manifests, which are not secret.`,
  };
  const assurance =
    coordinator.generation === null ? [] : [peersLine(coordinator), ownersLine(to, coordinator)];
  return [requestLine, ...assurance.flat(), ...(publicLine ? [publicLine] : [])];
}

/** Describes which identities get a certificate and which running apps do not. */
function certificatesFor(
  { generation, policies, policyCount }: CoordinatorView,
  apps: AccessFacts['apps'],
): Pick<AccessLine, 'guard' | 'meaning'> {
  if (generation === null)
    return {
      guard: 'silent',
      meaning: 'The Coordinator has no state in memory, so it issues no certificates.',
    };
  // The list of policies is truncated, so apps without a policy cannot be identified.
  if (policies.length < policyCount)
    return {
      guard: 'proven',
      meaning: `A certificate is issued to a client whose evidence matches one of the ${policyCount} policies.`,
    };
  const known = new Set(policies.map(({ identity }) => identity));
  const missing = apps
    .filter(({ app, plan }) => !known.has(plan.digest) && !known.has(appIdentity(app)))
    .map((one) => one.app);
  const none = ` No policy matches the current package of ${listed(missing)}, so it gets no certificate.`;
  const edge = policies.some(({ role }) => role === 'edge')
    ? ' The edge also gets a certificate.'
    : '';
  const meaning = givenText(policies) + edge + (missing.length === 0 ? '' : none);
  return { guard: 'proven', meaning };
}

function givenText(policies: readonly PolicyEntry[]): string {
  const names = new Set(policies.filter(isWorkload).map(({ name }) => name));
  if (names.size === 0) return 'The manifest lists no packages, so no instance gets a certificate.';
  const spore = `a package of ${listed([...names], 'or')}`;
  return `An instance gets a certificate if its evidence proves that it runs ${spore}.`;
}

const isWorkload = ({ role }: PolicyEntry): boolean => role === 'workload';

function peersLine({ policies }: CoordinatorView): readonly AccessLine[] {
  const ones = policies.filter(({ role }) => role === 'coordinator');
  if (ones.length === 0) return [];
  const isOpen = ones.some(({ nodeKeys }) => nodeKeys === null);
  const keys = ones.reduce((sum, { nodeKeys }) => sum + (nodeKeys ?? 0), 0);
  const proof = isOpen
    ? 'A policy lists no node keys, so any agent with accepted software evidence can act as a Coordinator.'
    : `Evidence must be signed by ${keys === 1 ? 'the node key' : `one of the ${keys} node keys`} in the manifest.`;
  return [
    {
      from: { name: 'Coordinators', spiffeId: null },
      to: { name: 'Coordinators', spiffeId: ones[0]?.spiffeId ?? null },
      over: 'attested TLS',
      guard: isOpen ? 'open' : 'proven',
      meaning: `Coordinators recover their state from each other. ${proof}`,
    },
  ];
}

function ownersLine(to: AccessLine['to'], { owners }: CoordinatorView): readonly AccessLine[] {
  if (owners === null) return [];
  const set = `The next manifest can be set by ${keysText(owners.workload)}`;
  const recover = `the state can be recovered by ${keysText(owners.seedShare)}`;
  return [
    {
      from: { name: 'owners', spiffeId: null },
      to,
      over: 'TLS with their key',
      guard: 'proven',
      meaning: `${set}; ${recover}.`,
    },
  ];
}

const keysText = (count: number): string => {
  if (count === 0) return 'nobody';
  return count === 1 ? 'the owner of 1 key' : `the owner of any of ${count} keys`;
};
