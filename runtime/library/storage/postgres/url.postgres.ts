/** The parts of a libpq connection URL that `pg` does not understand: several hosts, and `sslrootcert=system`. */
import { clusterError } from '../../../../supervisor/keyed/errors.ts';

export interface Server {
  readonly host: string;
  /** A URL that `pg` accepts. */
  readonly url: string;
  /** The parameters as the user wrote them. */
  readonly parameters: Readonly<Partial<Record<string, string>>>;
}

export interface ConnectionTarget {
  /** In the order of the URL. */
  readonly servers: readonly Server[];
  readonly enableChannelBinding: boolean;
}

const URL_PARTS = /^([^/]*\/\/(?:[^/?]*@)?)([^/?]*)([^?]*)\??(.*)$/s;

/**
 * Throws MESH_ERR_CLUSTER_UNAVAILABLE. The error never includes the URL, which contains a password.
 */
export function parseConnectionUrl(url: string): ConnectionTarget {
  const [, start = '', hosts = '', database = '', search = ''] = URL_PARTS.exec(url) ?? [];
  const parameters = Object.fromEntries(new URLSearchParams(search));
  // `pg` verifies the server in both modes, but warns that a later version will not for `require`.
  const required = parameters['uselibpqcompat'] === 'true' ? 'require' : 'verify-full';
  const pairs = search
    .split('&')
    .filter(Boolean)
    .map((pair) => (pair === 'sslmode=require' ? `sslmode=${required}` : pair));
  // As in libpq, using the system's CAs implies verifying the host name.
  const kept =
    parameters['sslrootcert'] === 'system'
      ? [...pairs.filter((one) => !/^ssl(rootcert|mode)=/.test(one)), 'sslmode=verify-full']
      : pairs;
  const servers = hosts.split(',').map((host) => {
    if (start.includes('#') || !URL.canParse(`postgres://${host}`))
      throw clusterError(
        'MESH_ERR_CLUSTER_UNAVAILABLE',
        'The PostgreSQL URL has an invalid host or port.',
        {
          hint: 'Check the host and port, and percent-encode any of / ? # in the password.',
        },
      );
    return { host, url: `${start}${host}${database}?${kept.join('&')}`, parameters };
  });
  const enableChannelBinding = pairs.some((one) => /^channel_binding=(require|prefer)$/.test(one));
  return { servers, enableChannelBinding };
}
