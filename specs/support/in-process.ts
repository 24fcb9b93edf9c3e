/** Both programs in the spec's own process, for specs that run hundreds of command lines. */
import { vi } from 'vitest';
import { runCli } from '../../runtime/cli/program.ts';
import { ACTORS_PROGRAM } from '../../runtime/library/commands/actors-program.ts';
import { runProgram } from '../../runtime/library/commands/program.ts';

const capturing =
  (run) =>
  async (...argv: string[]) => {
    const printed = { stdout: '', stderr: '' };
    using cleanup = new DisposableStack();
    for (const name of ['stdout', 'stderr']) {
      const stream = process[name];
      const listeners = stream.listeners('error');
      cleanup
        .use(vi.spyOn(stream, 'write'))
        .mockImplementation((text) => Boolean((printed[name] += text)));
      cleanup.defer(() => {
        for (const one of stream.listeners('error'))
          if (!listeners.includes(one)) stream.off('error', one);
      });
    }
    const exitCode = await run(argv);
    return { exitCode, ...printed };
  };

export const PROGRAMS = {
  mesh: capturing(runCli),
  'mycelium-actors': capturing((argv) => runProgram(ACTORS_PROGRAM, argv)),
};
