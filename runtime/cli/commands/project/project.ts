/** `mesh apply`, `mesh export` and `mesh convert`. */
import { dirname, join } from 'node:path';
import { applyProject } from '../../../deploy/apply.ts';
import { APPS_FILE, parseProject, serializeProject, readText } from '../../../deploy/apps-file.ts';
import type { OnProgress } from '../../../deploy/deploy-context.ts';
import { parsePreviews } from '../../../deploy/dry-run.ts';
import { exportProject, formatExport } from '../../../deploy/export.ts';
import { namesInMesh } from '../../../deploy/project-names.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import type { Run } from '../../command.ts';
import { originOption } from '../../app-options.ts';
import { timeoutMsOf } from '../../output/follow-deployment.ts';
import { counted } from '../../../library/commands/output/format.ts';
import { onSignals, type Signals } from '../../../library/commands/signals.ts';
import { readStdin } from '../../stdin.ts';
import { withDeployContext } from '../../worker-pool.ts';

export const apply: Run = async (invocation) => {
  const { args, options, home, out } = invocation;
  const file = args['file'] ?? APPS_FILE;
  const input = await readText(file, readStdin);
  const adopt = options['adopt'] === true;
  if (options['names'] === true) {
    const names = [...(await namesInMesh(connectControl(home), parseProject(input, file), adopt))];
    return out.data(Object.fromEntries(names), () => JSON.stringify(Object.fromEntries(names)));
  }
  const remote = options['previews'] === true ? parsePreviews(input) : undefined;
  const dryRun = options['plan'] === true || remote !== undefined;
  const interrupted = new AbortController();
  const wanted = {
    file,
    text: remote?.text ?? input,
    dryRun,
    adopt,
    pull: options['pull'] === true,
    origin: originOption(invocation),
    timeoutMs: timeoutMsOf(invocation),
    signal: interrupted.signal,
  };
  let signals: Signals | undefined;
  const result = await withDeployContext(invocation, ({ pool, onProgress: printEvent }) => {
    const onProgress: OnProgress = (event) => {
      printEvent?.(event);
      if (event.type !== 'project.planned') return;
      if (!out.json)
        for (const { app, changes } of event.apps)
          out.text(`${app}: ${changes.join(', ') || 'unchanged'}`);
      // From here on, Ctrl-C rolls back instead of exiting.
      const { second, exitCode } = (signals = onSignals(interrupted));
      void second.then(() => process.exit(exitCode()));
    };
    return applyProject(
      { ...connectControl(home), pool },
      { ...wanted, onProgress },
      remote?.previews,
    );
  }).finally(() => signals?.release());
  const changed = result.apps.filter(({ changes }) => changes.length > 0).length;
  const summary = `${counted(changed, 'app')} ${dryRun ? 'would change' : 'changed'}.`;
  out.data(result, () => (changed > 0 ? summary : 'Nothing to change.'));
};

export const exportApps: Run = async (invocation) => {
  const { home, out } = invocation;
  const exported = await withDeployContext(invocation, (context) =>
    exportProject(connectControl(home), context),
  );
  // TOML already escapes control characters, and the values must not be altered.
  out.data(exported, () => formatExport(exported));
};

export const convert: Run = async ({ args: { file = '' }, out }) => {
  const { draftProject } = await import('../../../deploy/compose-file.ts');
  const text = await readText(file, readStdin);
  const scoped = draftProject(text, file, process.env, true);
  // `apps` keeps the names without the project, which scripts rely on.
  out.data(out.json && { apps: draftProject(text, file), scoped }, () => serializeProject(scoped));
  const open = scoped.filter(({ fields }) => fields['unconverted']).map(({ app }) => app);
  const resolve = open.length > 0 ? `, resolve the key unconverted of ${open.join(', ')}` : '';
  out.note(
    `This is a draft. Save it as ${join(dirname(file), APPS_FILE)}, read its comments${resolve}, then run: mesh apply --plan`,
  );
};
