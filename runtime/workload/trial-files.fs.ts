/** The files through which the mesh and an instance on trial inform each other. */
import { constants } from 'node:fs';
import { chmod, chown, mkdir, open, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Trials } from '../../actors/workload/ports/instance.ts';
import { plainText } from '../../machines/kernel/terminal-text.ts';

/** The app writes the report, so only this much of it is read. */
const REPORT_BYTES_MAX = 8_192;

async function readReport(path: string): Promise<string> {
  // An app without a sandbox or a user of its own can replace the file with a link or a pipe.
  await using file = await open(
    path,
    constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK,
  );
  const { buffer, bytesRead } = await file.read(Buffer.alloc(REPORT_BYTES_MAX));
  return buffer.toString('utf8', 0, bytesRead);
}

async function put(path: string, text: string, mode: number): Promise<void> {
  await writeFile(path, text, { flag: 'wx' });
  await chmod(path, mode);
}

export function createTrials(folderOf: (instance: string) => string): Trials {
  // The inner folder is open to all, because a program in an image may switch users. On the server,
  // the outer folder keeps other users out. The app's user may start bubblewrap, which lists it.
  const fileOf = (instance: string): string => join(folderOf(instance), 'trial', 'files', 'trial');
  return {
    async begin(instance, files, kind) {
      const file = fileOf(instance);
      const [inner, outer, report] = [dirname(file), join(file, '../..'), `${file}.report`];
      const { confinement, env } = files;
      await rm(outer, { recursive: true, force: true });
      await mkdir(inner, { recursive: true });
      await Promise.all([chmod(outer, 0o750), chmod(inner, 0o755)]);
      if (confinement?.user) await chown(outer, 0, confinement.user);
      await put(report, '', 0o666);
      if (kind !== null) await put(file, kind, 0o644);
      return {
        ...files,
        env: { ...env, MESH_TRIAL_FILE: file },
        ...(confinement && {
          confinement: {
            ...confinement,
            readable: [...confinement.readable, inner],
            writable: [...confinement.writable, report],
          },
        }),
      };
    },
    end: (instance) => rm(fileOf(instance), { force: true }),
    async report(instance) {
      try {
        const { state, message } = JSON.parse(await readReport(`${fileOf(instance)}.report`)) as {
          readonly [field: string]: unknown;
        };
        const isRefused = state === 'refused' && typeof message === 'string';
        return isRefused ? { refusal: plainText(message) } : { isChecking: state === 'checking' };
      } catch (error) {
        // The report stays empty if the app has no keyed actors.
        return (error as NodeJS.ErrnoException).code === 'ENOENT' ? null : {};
      }
    },
  };
}
