/** What can be asked of the page that a team opens at a host of its own. */
import type * as zod from 'zod';
import { isName } from '../../../machines/kernel/ids.ts';
import type { Operation } from '../../system/socket/operation.ts';

export interface PageLinkRequest {
  /** One of the people of `mesh access`. Default: somebody who may do everything. */
  readonly person?: string;
  /** How the history names somebody who may do everything. */
  readonly operator?: string;
}

interface PageLink {
  /** Logs in the first who opens it. */
  readonly url: string;
  /** RFC 3339. */
  readonly validUntil: string;
  /** Why the page cannot be opened yet, in whole sentences; null where nothing is known to be wrong. */
  readonly problem: string | null;
}

export interface PageControl {
  /** MESH_ERR_INSPECT_NO_HOST, MESH_ERR_INSPECT_LOGIN for somebody who has no access. */
  pageLink(request: PageLinkRequest): Promise<PageLink>;
  /** Ends all sessions, links and passkeys of whoever the same request gives a link. */
  pageLogOut(request: PageLinkRequest): Promise<{ readonly ended: number }>;
}

/** In a clone the page is built before its first use. */
const TIMEOUT_MS = 60_000;

const who = (z: typeof zod) =>
  z.strictObject({
    person: z.string().refine(isName, 'is no name of a person').optional(),
    operator: z.string().min(1).max(100).optional(),
  });

export const PAGE_OPERATIONS = {
  pageLink: { method: 'POST', path: '/v1/page/links', timeoutMs: TIMEOUT_MS, input: who },
  pageLogOut: { method: 'POST', path: '/v1/page/logout', timeoutMs: TIMEOUT_MS, input: who },
} as const satisfies Record<keyof PageControl, Operation>;
