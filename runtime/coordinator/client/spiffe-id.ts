/** SPIFFE IDs, which identify the mesh and workload of a certificate (SPIFFE X.509-SVID §2). */

/**
 * Extracts the SPIFFE ID from subject alternative names in Node's format. Returns `undefined`
 * unless there is exactly one.
 */
export function spiffeIdIn({
  subjectaltname = '',
}: {
  readonly subjectaltname?: string;
}): string | undefined {
  // Node quotes a name that could be mistaken for several names.
  if (subjectaltname.includes('"')) return undefined;
  const uris = subjectaltname.split(', ').filter((name) => name.startsWith('URI:'));
  const [id] = uris;
  return uris.length === 1 && id?.startsWith('URI:spiffe://') ? id.slice('URI:'.length) : undefined;
}

/** Returns the SPIFFE ID of `app` in the same trust domain as `own`. */
export const spiffeIdOfApp = (own: string, app: string): string =>
  `spiffe://${trustDomainOf(own)}/workload/${app}`;

/** Returns the trust domain of a SPIFFE ID, or an empty string if the ID is invalid. */
export const trustDomainOf = (spiffeId: string): string =>
  /^spiffe:\/\/([^/]+)\//.exec(spiffeId)?.[1] ?? '';
