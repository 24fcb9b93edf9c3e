/** `npm run sim -- --live`. The seeds run in a process of their own, whose timers are replaced. */
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';

const MODES = ['current', 'mixed'];
const PROGRAM = fileURLToPath(new URL('seeds-program.ts', import.meta.url));

/** Resolves to the exit code and the report. */
export function checkLiveSeeds(options, stdio = 'pipe') {
  const all = JSON.stringify({ firstSeed: 1, seconds: 86_400, ...options });
  return execa(process.execPath, [PROGRAM, all], { stdio, all: stdio === 'pipe', reject: false });
}

/** Resolves with the exit code. */
export async function runLiveSeeds({ firstSeed, seeds, seconds, modes: list, isTraced }) {
  const { namesIn } = await import('../xstate/command.ts');
  const options = { firstSeed, seeds, seconds, modes: namesIn(list, MODES) ?? ['current'] };
  return (await checkLiveSeeds({ ...options, isTraced }, 'inherit')).exitCode ?? 1;
}
