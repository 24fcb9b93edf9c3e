/**
 * Lays out one graph and exits. Both engines are synchronous, and elkjs hangs on some graphs, so
 * they run in a thread that can be terminated. elkjs draws orthogonal edges and is preferred if it
 * is installed.
 */
import { parentPort, workerData } from 'node:worker_threads';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { placeGraph } from './dagre-layout.ts';
import type { ElkNode } from './elk-graph.ts';

interface Elk {
  layout(graph: unknown): Promise<unknown>;
}

/** The indirection hides the import from the compiler, so the package builds without elkjs. */
const load = (name: string) => import(name) as Promise<{ default: { default: new () => Elk } }>;

async function place(graph: ElkNode): Promise<unknown> {
  try {
    const { default: elk } = await load('elkjs/lib/elk.bundled.js');
    return await new elk.default().layout(graph);
  } catch (error) {
    if (codeOf(error) !== 'ERR_MODULE_NOT_FOUND') throw error;
    return placeGraph(graph);
  }
}

parentPort?.postMessage(await place(workerData as ElkNode), []);
