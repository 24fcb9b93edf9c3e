/** Decides whose forwarding headers the edge believes. */
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { jsonIn } from '../../../machines/kernel/json.ts';
import type { EdgeOptions } from '../../edge/edge.ts';
import type { HomePaths } from '../../system/home.ts';
import { readSavedText } from '../../system/saved-text.ts';

/** The addresses from which a proxy on this server connects. */
export const LOCAL_PROXIES: readonly string[] = ['127.0.0.1', '::1'];

/** Lists the proxies that the migration assumed for a mesh whose sites depend on one. */
export const assumedProxiesPath = ({ home }: HomePaths): string =>
  join(home, 'assumed-proxies.json');

export interface TrustSettings {
  readonly trustedProxies?: readonly string[];
  readonly proxyProtocol?: boolean;
  readonly listen?: readonly unknown[];
}

interface ProxyTrust extends Pick<EdgeOptions, 'refusesForwarded'> {
  readonly trustedProxies: readonly string[];
}

/** A TCP forwarder may point at a public address, so a mesh that has one assumes no proxy. */
export const mayAssumeProxy = ({ trustedProxies, listen = [] }: TrustSettings): boolean =>
  trustedProxies === undefined && listen.length === 0;

/** Deletes the assumed proxies once the settings have replaced them. */
export function proxyTrust(paths: HomePaths, settings: TrustSettings): ProxyTrust {
  const { trustedProxies, proxyProtocol = false } = settings;
  const assumed = assumedProxiesPath(paths);
  if (!mayAssumeProxy(settings)) rmSync(assumed, { force: true });

  if (trustedProxies !== undefined) return { trustedProxies };
  // This setting says that a proxy reports every client, and it names no other server.
  if (proxyProtocol) return { trustedProxies: LOCAL_PROXIES };

  const text = existsSync(assumed) ? readSavedText(assumed, { isLenient: true }) : '';
  const stored = z.array(z.string()).safeParse(jsonIn(text)).data;
  if (stored === undefined) return { trustedProxies: [], refusesForwarded: 'all' };
  return { trustedProxies: stored, refusesForwarded: 'allowFrom' };
}
