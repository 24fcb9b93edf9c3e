import { hash } from 'node:crypto';

/**
 * Returns an app's version-independent identity as 64 lower-case hex digits. A manifest that lists
 * it does not have to change with each deployment. The hash is domain-separated from spore digests
 * and other identities.
 */
export const appIdentity = (app: string): string => hash('sha256', `mycelium-mesh/app/v1\0${app}`);
