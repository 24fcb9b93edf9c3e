/** The parts of a libpq connection URL that `pg` does not understand: several hosts, and `sslrootcert=system`. */
import { clusterError } from '../../../../supervisor/keyed/errors.ts';

export interface ConnectionTarget {
  /** The servers in the order of the URL, each with a URL that `pg` accepts. */
  readonly servers: readonly { readonly host: string; readonly url: string }[];
  /** Whether to verify certificates against the operating system's certificate authorities. */
  readonly trustsSystem: boolean;
  readonly enableChannelBinding: boolean;
}

const URL_PARTS = /^([^/]*\/\/(?:[^/?]*@)?)([^/?]*)([^?]*)\??(.*)$/s;

/**
 * Throws MESH_ERR_CLUSTER_UNAVAILABLE. The error never includes the URL, which contains a password.
 */
export function parseConnectionUrl(url: string): ConnectionTarget {
  const [, start = '', hosts = '', database = '', search = ''] = URL_PARTS.exec(url) ?? [];
  const parameters = search.split('&').filter(Boolean);
  const trustsSystem = parameters.includes('sslrootcert=system');
  // As in libpq, using the system's CAs implies verifying the host name.
  const kept = trustsSystem
    ? [...parameters.filter((one) => !/^ssl(rootcert|mode)=/.test(one)), 'sslmode=verify-full']
    : parameters;
  const servers = hosts.split(',').map((host) => {
    if (start.includes('#') || !URL.canParse(`postgres://${host}`))
      throw clusterError(
        'MESH_ERR_CLUSTER_UNAVAILABLE',
        'The PostgreSQL URL has an invalid host or port.',
        {
          hint: 'Check the host and port, and percent-encode any of / ? # in the password.',
        },
      );
    return { host, url: `${start}${host}${database}?${kept.join('&')}` };
  });
  const enableChannelBinding = parameters.some((one) =>
    /^channel_binding=(require|prefer)$/.test(one),
  );
  return { servers, trustsSystem, enableChannelBinding };
}
