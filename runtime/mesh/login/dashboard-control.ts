/** The control API for the team dashboard, which is served on its own host name. */
import type * as zod from 'zod';
import { isName } from '../../../machines/kernel/ids.ts';
import type { Operation } from '../../system/socket/operation.ts';

export interface PageLinkRequest {
  /** A user added with `mesh access`. Default: an unrestricted operator. */
  readonly person?: string;
  /** The operator's name in the deployment history. */
  readonly operator?: string;
}

interface PageLink {
  /** A single-use login URL. */
  readonly url: string;
  /** When the link expires (RFC 3339). */
  readonly validUntil: string;
  /** Why the dashboard cannot be opened yet, or null if no problem is known. */
  readonly problem: string | null;
}

export interface PageControl {
  /**
   * Creates a login link. Rejects with MESH_ERR_INSPECT_NO_HOST, or MESH_ERR_INSPECT_LOGIN for an
   * unknown user.
   */
  pageLink(request: PageLinkRequest): Promise<PageLink>;
  /** Revokes all sessions, links and passkeys of the user or operator in the request. */
  pageLogOut(request: PageLinkRequest): Promise<{ readonly ended: number }>;
}

/** In a source checkout, the web UI is built before its first use. */
const TIMEOUT_MS = 60_000;

const loginOwner = (z: typeof zod) =>
  z.strictObject({
    person: z.string().refine(isName, 'is not a valid user name').optional(),
    operator: z.string().min(1).max(100).optional(),
  });

export const DASHBOARD_OPERATIONS = {
  pageLink: { method: 'POST', path: '/v1/page/links', timeoutMs: TIMEOUT_MS, input: loginOwner },
  pageLogOut: { method: 'POST', path: '/v1/page/logout', timeoutMs: TIMEOUT_MS, input: loginOwner },
} as const satisfies Record<keyof PageControl, Operation>;
