import type { AppStatus, MeshAddresses } from './mesh-status.ts';

/** The URL at which users reach an HTTP app. */
export interface AppAddress {
  readonly url: string;
  /** True if the certificate has been requested but not yet issued. */
  readonly isOrdered: boolean;
}

/** Returns the URL of the app's own host, or else of `APP.localhost`. */
export function appAddress(
  { edgeUrl, httpPort, httpsPort }: MeshAddresses,
  { app, plan, certificates = [] }: Pick<AppStatus, 'app' | 'plan' | 'certificates'>,
): AppAddress {
  const claim = plan.hosts?.find((one) => !one.host.startsWith('*') && one.port === undefined);
  const certificate = certificates.find((one) => one.host === claim?.host);
  const isOrdered = certificate?.validUntil === null && certificate.problem === null;
  if (claim && claim.scheme === undefined && httpsPort !== undefined) {
    const port = httpsPort === 443 ? '' : `:${String(httpsPort)}`;
    return { url: `https://${claim.host}${port}${claim.path}`, isOrdered };
  }
  const port = (claim && httpPort) ?? new URL(edgeUrl).port;
  const { href } = new URL(
    `http://${claim?.host ?? `${app}.localhost`}:${port}${claim?.path ?? '/'}`,
  );
  return { url: href, isOrdered: false };
}
