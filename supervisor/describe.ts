/** The tree as plain data, for the CLI and the visualizer. */
import type { ErrorJson } from '../machines/kernel/coded-error.ts';
import type { Child, ChildStatus } from './child.ts';
import type { MailboxInfo } from './delivery/mail.ts';
import type { LastError } from './reports.ts';
import type { Supervisor, SupervisorStatus } from './supervisor.ts';

/** One child or supervisor, with all under it. */
export interface TreeNode {
  readonly path: string;
  readonly id: string;
  readonly kind: 'supervisor' | 'worker';
  /**
   * Where its chart is: for a machine its state value, nested states joined by dots and parallel ones
   * by commas; for other logic its snapshot's status. Where it ended, if it has finished; undefined
   * while no incarnation exists.
   */
  readonly state: string | undefined;
  readonly status: ChildStatus | SupervisorStatus;
  readonly incarnation: number;
  readonly restarts: number;
  /** When it took its status, in milliseconds since the epoch. */
  readonly sinceMs: number;
  readonly children: readonly TreeNode[];
  /** Of a child whose spec gives it a mailbox. */
  readonly mailbox?: MailboxInfo;
  /** Of a child that has failed. */
  readonly lastError?: LastError;
  /** Only from a mesh: when a background task last ran successfully; null if it has not since its last start. */
  readonly lastRunAtMs?: number | null;
  /** Only from a mesh: the actor crashed three times within an hour, and has not recovered since. */
  readonly isCrashLooping?: true;
  /** Why a durable child does not run: it kept failing, or its state does not fit its machine. */
  readonly setAside?: ErrorJson;
}

/** The tree as it is at this moment. */
export const describeTree = (root: Supervisor): TreeNode => ({
  path: root.path,
  id: root.spec.id,
  kind: 'supervisor',
  state: root.status,
  status: root.status,
  incarnation: root.incarnation,
  restarts: 0,
  sinceMs: root.sinceMs,
  children: childrenOf(root),
});

const childrenOf = (supervisor: Supervisor): readonly TreeNode[] =>
  [...supervisor.table.values()].map(describeChild);

function describeChild(child: Child): TreeNode {
  const { nested, path } = child;
  const lastError = child.supervisor.scope.reports.lastErrorOf(path);
  return {
    path,
    id: child.id,
    kind: child.isSupervisor ? 'supervisor' : 'worker',
    state: nested ? nested.status : stateOf(child),
    status: child.status,
    incarnation: child.incarnation,
    restarts: child.restarts,
    sinceMs: child.sinceMs,
    children: nested ? childrenOf(nested) : [],
    ...(child.mailbox ? { mailbox: child.mailbox.info(waitingMail(child)) } : {}),
    ...(lastError ? { lastError } : {}),
    ...(child.member?.setAside ? { setAside: child.member.setAside.toJSON() } : {}),
  };
}

const waitingMail = ({ cell, held }: Child): number => (cell?.size ?? 0) + (held?.size ?? 0);

function stateOf(child: Child): string | undefined {
  const { snapshot } = child;
  if (!snapshot) return undefined;
  return 'value' in snapshot ? stateText(snapshot.value) : snapshot.status;
}

/** `{ a: { b: 'c' }, d: 'e' }` is `a.b.c,d.e`. */
export function stateText(value: unknown): string {
  if (typeof value !== 'object' || value === null) return String(value);
  return Object.entries(value)
    .map(([key, inner]) => {
      const rest = stateText(inner);
      return rest === '' ? key : `${key}.${rest}`;
    })
    .join(',');
}
