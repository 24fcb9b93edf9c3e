/** Makes a program smaller, in place, for as long as it still shows a difference. */
import { usedMachines, type Program } from './grammar/program.ts';
import { childrenOf, isList, type List, type Sequence, type Source } from './grammar/source.ts';

/** A later round removes only what an earlier one has made unnecessary. */
const ROUNDS_MAX = 4;
/** Longer lists lose several items at a time. */
const SHORT_LIST = 4;

export async function shrink(program: Program, stillDiffers: () => Promise<boolean>) {
  let changes = 0;

  async function attempt<Node extends object>(node: Node, smaller: Partial<Node>): Promise<void> {
    const before = { ...node };
    Object.assign(node, smaller);
    if (await stillDiffers()) changes++;
    else Object.assign(node, before);
  }

  async function removeRuns(list: List, size: number): Promise<void> {
    for (let end = list.items.length; end > 0; end -= size) {
      const start = Math.max(0, end - size);
      await attempt(list, { items: list.items.toSpliced(start, end - start) });
    }
  }

  async function shorten(list: List): Promise<void> {
    if (list.items.length > 1) await attempt(list, { items: [] });
    if (list.items.length > SHORT_LIST) await removeRuns(list, Math.ceil(list.items.length / 3));
    await removeRuns(list, 1);
  }

  async function simplify(node: Sequence): Promise<void> {
    const { simpler, parts } = node;
    if (simpler !== undefined && parts[0] !== simpler) await attempt(node, { parts: [simpler] });
  }

  async function visit(node: Source): Promise<void> {
    if (typeof node !== 'object') return;
    await (isList(node) ? shorten(node) : simplify(node));
    for (const child of childrenOf(node)) await visit(child);
  }

  for (let round = 0; round < ROUNDS_MAX; round++) {
    const changesBefore = changes;
    await visit(program.script);
    for (const machine of program.machines.toReversed())
      if (usedMachines(program).includes(machine)) await visit(machine.node);
    if (changes === changesBefore) return;
  }
}
