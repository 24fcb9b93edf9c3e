/** Reading the recorded flows of this process, for scripts and for the inspector. */
import { isThenable } from '../../../supervisor/callbacks.ts';
import type { Tree } from '../../../supervisor/index.ts';
import { checkOptions } from '../../system/check-options.ts';
import { flowRecords, onFlowChange, type FlowRecord } from '../flows/flow-log.ts';
import type { Flow, FlowKind } from '../flows/flow.types.ts';
import { inspectError } from './errors.ts';

export interface FlowFilter {
  readonly kind?: FlowKind;
  /** Only flows in which this tree took part: the `tree` of a mesh, a Coordinator or a peer. */
  readonly tree?: Tree;
}

export interface WaitForFlowOptions {
  /** Default 60,000. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
}

const WAIT_MS_DEFAULT = 60_000;
/** Reading the log also looks for published packages, which nothing announces. */
const POLL_MS = 250;

/**
 * Returns the flows of this process, such as deployments, certificate requests and gossip syncs, oldest first. The newest
 * 100 of each kind are kept.
 *
 * @example
 * for (const { title, outcome } of listFlows({ kind: 'deployment' })) console.log(title, outcome);
 */
export function listFlows(filter: FlowFilter = {}): Flow[] {
  checkOptions('listFlows', filter, { kind: true, tree: true });
  const { kind, tree } = filter;
  return flowRecords(tree && [tree])
    .filter((record) => kind === undefined || record.summary().kind === kind)
    .map((record) => record.flow());
}

/**
 * Resolves to the newest flow that matches, and waits for one if none does yet. Rejects with
 * MESH_ERR_INSPECT_FLOW_TIMED_OUT, with the reason of `signal`, or with what `matches` throws.
 *
 * @example
 * const flow = await waitForFlow(({ kind, outcome }) => kind === 'recovery' && outcome === 'succeeded');
 */
export async function waitForFlow(
  matches: (flow: Flow) => boolean | PromiseLike<boolean>,
  options: WaitForFlowOptions = {},
): Promise<Flow> {
  checkOptions('waitForFlow', options, { timeoutMs: true, signal: true });
  const { timeoutMs = WAIT_MS_DEFAULT, signal } = options;
  const changed = new Set<FlowRecord>(flowRecords());
  let wake = (): void => {};
  let isLate = false;
  /** Ends every wait, including that for an asynchronous `matches`. */
  const over = Promise.withResolvers<void>();
  const onAbort = (): void => over.resolve();
  const timer = setTimeout(() => ((isLate = true), over.resolve()), timeoutMs);
  const poll = setInterval(() => flowRecords(), POLL_MS);
  const stop = onFlowChange((record) => (changed.add(record), wake()));
  signal?.addEventListener('abort', onAbort);
  try {
    for (;;) {
      signal?.throwIfAborted();
      const flows = [...changed].map((record) => record.flow());
      const next = new Promise<void>((resolve) => void (wake = resolve));
      changed.clear();

      for (const flow of flows.toReversed()) {
        const result: unknown = matches(flow);
        if (isThenable(result) ? await Promise.race([result, over.promise]) : result) return flow;
      }
      if (isLate)
        throw inspectError(
          'MESH_ERR_INSPECT_FLOW_TIMED_OUT',
          `No recorded flow matched within ${timeoutMs} ms.`,
        );
      await Promise.race([next, over.promise]);
    }
  } finally {
    clearTimeout(timer);
    clearInterval(poll);
    stop();
    signal?.removeEventListener('abort', onAbort);
  }
}
