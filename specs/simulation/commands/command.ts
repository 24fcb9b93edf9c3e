/** `npm run sim -- --commands`. The seeds run in a process of their own, whose timers and adapters are replaced. */
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { MODES } from './history.ts';

const PROGRAM = fileURLToPath(new URL('seeds-program.ts', import.meta.url));
const EXAMPLES = fileURLToPath(new URL('examples-program.ts', import.meta.url));

export const checkExample = (name: string) =>
  execa(process.execPath, [EXAMPLES, name], { all: true, reject: false });

/** Resolves to the exit code and the report. */
export function checkSeeds(options, stdio = 'pipe') {
  const all = JSON.stringify({ firstSeed: 1, seconds: 86_400, ...options });
  return execa(process.execPath, [PROGRAM, all], { stdio, all: stdio === 'pipe', reject: false });
}

/** Resolves with the exit code. */
export async function runCommandSeeds({ firstSeed, seeds, seconds, modes: list, isTraced }) {
  const { namesIn } = await import('../xstate/command.ts');
  const modes = namesIn(list, Object.keys(MODES)) ?? ['sqlite'];
  const { exitCode } = await checkSeeds({ firstSeed, seeds, seconds, modes, isTraced }, 'inherit');
  return exitCode ?? 1;
}
