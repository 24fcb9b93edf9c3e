/** Finds the apps whose visitors would be refused or redirected after an upgrade from 0.6.0. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { jsonIn } from '../../../../../machines/kernel/json.ts';
import { mayAssumeProxy } from '../../../../mesh/ingress/proxy-trust.ts';
import { nameIn } from '../../../../system/allowed-hosts.ts';
import { homePaths } from '../../../../system/home.ts';
import { readSavedText } from '../../../../system/saved-text.ts';
import { nextSettings, type Check, type Deployed } from './check.ts';

/** The newest lines of an access log are enough to show how visitors arrive. */
const LINES_MAX = 5_000;

const lineSchema = z.object({
  request: z.object({ remote_ip: z.string(), client_ip: z.string(), host: z.string() }),
});

const isLoopback = (address: string): boolean => /^127\.|^::1$/.test(address);

/** Returns the app's recent requests from other computers, except those to its service address. */
function visitsOf({ app, mesh, serviceAddress = '' }: Deployed) {
  const log = join(homePaths(mesh.home).access, `${app}.log`);
  if (!existsSync(log)) return [];
  const servicePort = /:\d+$/.exec(serviceAddress)?.[0];
  return readSavedText(log, { isLenient: true })
    .split('\n')
    .slice(-LINES_MAX)
    .flatMap((line) => lineSchema.safeParse(jsonIn(line)).data?.request ?? [])
    .filter(({ remote_ip, client_ip }) => client_ip !== remote_ip || !isLoopback(client_ip))
    .filter(({ host }) => servicePort === undefined || !host.endsWith(servicePort));
}

function withoutDomain(deployed: Deployed): string[] {
  const { plan, mesh, manifest } = deployed;
  if (plan.hosts || (manifest.type ?? 'web') !== 'web' || manifest.schedule !== undefined)
    return [];
  const isPublished = mesh.httpPort !== undefined && nextSettings(mesh).allowedHosts.length > 0;
  if (!isPublished && visitsOf(deployed).length === 0) return [];
  return [
    'It has no domain, so visitors will no longer reach it through allowed_hosts or another proxy. To keep it public, deploy it with --host. Other apps must use its service address.',
  ];
}

function pastItsDomain(deployed: Deployed): string[] {
  const { app, plan } = deployed;
  if (plan.hosts === undefined) return [];
  const domains = plan.hosts.map(({ host }) => host.replace(/^(?:\*|www)\./, ''));
  const names = visitsOf(deployed).map(({ host }) => `.${nameIn(host).replace(/\.$/, '')}`);
  if (names.every((name) => domains.some((one) => name.endsWith(`.${one}`)))) return [];
  return [
    `Visitors will reach it only at its domain, and no longer at /${app}/ or ${app}.localhost. Make a proxy in front preserve the Host header.`,
  ];
}

function untrustedProxy(deployed: Deployed): string[] {
  const { plan, mesh, gate = [] } = deployed;
  if (plan.hosts === undefined) return [];
  const { edge } = nextSettings(mesh);
  if (edge.trustedProxies !== undefined || edge.proxyProtocol === true) return [];
  const isAffected = mayAssumeProxy(edge)
    ? gate.includes('allowFrom')
    : visitsOf(deployed).some(({ remote_ip }) => isLoopback(remote_ip));
  if (!isAffected) return [];
  return [
    'Requests through a proxy on this server will fail. If that proxy sets X-Forwarded-For, add trusted_proxies = "127.0.0.1, ::1" to mesh.toml before the upgrade.',
  ];
}

function withoutCertificate({ mesh, certificates = [] }: Deployed): string[] {
  if (mesh.httpsPort === undefined) return [];
  return certificates
    .filter(({ validUntil }) => validUntil === null)
    .map(
      ({ host }) =>
        `${host} has no certificate, but will redirect to HTTPS. Provide a certificate, or write the host as http://${host} after the upgrade.`,
    );
}

export const INGRESS_CHECKS: readonly Check[] = [
  withoutDomain,
  pastItsDomain,
  untrustedProxy,
  withoutCertificate,
];
