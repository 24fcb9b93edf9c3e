/**
 * Decides which `Host` headers a local server accepts. A website can make its own name resolve to
 * 127.0.0.1 (DNS rebinding) and then read local servers as its own origin, but its requests still
 * carry that name in `Host`. The rule matches Vite's `server.allowedHosts`.
 */
import { isIP } from 'node:net';

/**
 * Accepts IP addresses, `localhost` and its subdomains, names in `allowed`, and subdomains of an
 * entry that begins with a dot. A request without `Host` cannot come from a browser, so it is
 * allowed.
 */
export function isAllowedHost(host: string | undefined, allowed: readonly string[]): boolean {
  if (host === undefined) return true;
  const name = nameIn(host);
  if (isIP(name.replace(/^\[(.*)\]$/, '$1')) !== 0) return true;
  return ['.localhost', ...allowed].some(
    (one) => name === one.replace(/^\./, '') || (one.startsWith('.') && name.endsWith(one)),
  );
}

/** Strips the port and lowercases the name: `Example.com:8080` becomes `example.com`. */
export const nameIn = (host: string): string => host.replace(/:\d*$/, '').toLowerCase();
