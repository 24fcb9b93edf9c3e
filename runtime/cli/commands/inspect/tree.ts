import type { TreeNode } from '../../../../supervisor/index.ts';
import type { Run } from '../../command.ts';
import { noteUnreachable } from '../../output/all-servers.ts';
import { age, counted } from '../../../library/commands/output/format.ts';
import { paint } from '../../../library/commands/output/output.ts';
import { connectToTree } from './target.ts';

/** Prints the supervision tree of each server, or of a standalone Coordinator, peer or relay. */
export const run: Run = async (invocation) => {
  const { out } = invocation;
  const control = await connectToTree(invocation);
  const { answers: responses, silent: unreachable } = await control.trees();
  noteUnreachable(out, unreachable);
  const draw = (root: TreeNode): string => drawTree(root, Date.now()).join('\n');
  const trees = responses.map((one) => ({ machine: one.machine, tree: one.answer }));
  const [only] = trees;
  if (only && trees.length + unreachable.length === 1) out.data(only.tree, draw);
  else
    out.data(trees, (trees) =>
      trees.map((one) => `${one.machine}:\n${draw(one.tree)}`).join('\n\n'),
    );
};

/**
 * Prints one line per node: its name, state, restarts, time in that state, last run and last error.
 */
export function drawTree(node: TreeNode, nowMs: number, first = '', rest = ''): string[] {
  const restarts = node.restarts === 0 ? '' : `, ${counted(node.restarts, 'restart')}`;
  const facts = `${formatState(node)}${restarts}, ${age(node.sinceMs, nowMs)}${formatLastRun(node, nowMs)}${formatError(node, nowMs)}`;
  const name = node.kind === 'supervisor' ? paint(process.stdout, 'bold', node.id) : node.id;
  const lines = [`${first}${name}  ${paint(process.stdout, 'dim', facts)}`];
  const lastIndex = node.children.length - 1;
  for (const [index, child] of node.children.entries()) {
    const isLast = index === lastIndex;
    const [branch, below] = isLast ? ['└─ ', '   '] : ['├─ ', '│  '];
    lines.push(...drawTree(child, nowMs, `${rest}${branch}`, `${rest}${below}`));
  }
  return lines;
}

const formatState = ({ state, status }: TreeNode): string =>
  state === undefined || state === status ? status : `${status} ${state}`;

const formatLastRun = ({ lastRunAtMs }: TreeNode, nowMs: number): string =>
  typeof lastRunAtMs === 'number' ? `, last run ${age(lastRunAtMs, nowMs)} ago` : '';

/** Includes the error code, for `mesh explain`. */
function formatError({ lastError }: TreeNode, nowMs: number): string {
  if (lastError === undefined) return '';
  const code = 'code' in lastError ? ` (${lastError.code})` : '';
  return `, last error: ${lastError.message}${code}, ${age(lastError.atMs, nowMs)} ago`;
}
