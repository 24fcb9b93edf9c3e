/** The memory budget that all keyed trees of this process, or of this worker thread, share. */
import { getHeapSpaceStatistics, getHeapStatistics } from 'node:v8';
import { MemoryBudget, type Heap } from '../../../../supervisor/keyed/memory-budget.ts';

const MB = 1024 * 1024;
/** V8's limit includes a young generation of up to this size by default, which lasting data cannot use. */
const YOUNG_BYTES = 96 * MB;
/** The young generation is smaller on a computer with little memory. It never has more than this share. */
const YOUNG_SHARE_MAX = 3 / 4;
/** Bun reports no real limit, and walks its whole heap for the statistics. */
const BUN_HEAP: Heap = { limit: 2048 * MB, exceeds: () => false, allocated: () => 0 };

function oldGenerationLimit(): number {
  const { heap_size_limit: total } = getHeapStatistics();
  const flags = [process.env['NODE_OPTIONS'], ...process.execArgv].join(' ');
  const chosenMb = [...flags.matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1)?.[1];
  const chosen = Number(chosenMb) * MB;
  if (chosen > 0 && chosen < total) return chosen;
  return total - Math.min(YOUNG_BYTES, YOUNG_SHARE_MAX * total);
}

const oldGenerationBytes = (): number =>
  getHeapSpaceStatistics()
    .filter(({ space_name: name }) => !name.startsWith('new_'))
    .reduce((sum, { space_used_size: used }) => sum + used, 0);

const v8Heap = (): Heap => ({
  limit: oldGenerationLimit(),
  // The first call is several times faster, and usually enough.
  exceeds: (bytes) => getHeapStatistics().used_heap_size > bytes && oldGenerationBytes() > bytes,
  // Deno does not report it.
  allocated: () => getHeapStatistics().total_allocated_bytes ?? 0,
});

export const processMemory = new MemoryBudget('bun' in process.versions ? BUN_HEAP : v8Heap());
