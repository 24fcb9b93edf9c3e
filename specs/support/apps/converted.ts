import { onTestFinished, vi } from 'vitest';
import { parseProject, serializeProject } from '../../../runtime/deploy/apps-file.ts';
import { draftProject, secretsIn } from '../../../runtime/deploy/compose-file.ts';
import { put, scratch } from '../scratch.ts';

/** Converts a project, and reads the draft as `mesh apply` does. */
export function converted(compose, files = {}, env = {}) {
  using folder = scratch();
  put(folder.path, files);
  const file = folder.file('compose.yaml');
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
  onTestFinished(() => void vi.unstubAllEnvs());
  const draft = draftProject(compose, file, env);
  const text = serializeProject(draft);
  return {
    text,
    json: JSON.stringify(draft),
    apps: Object.fromEntries(parseProject(text, '')),
    notes: draft.flatMap(({ comments }) => comments).join('\n'),
    unconverted: draft.flatMap(({ fields }) => (fields.unconverted ?? []) as string[]).join('\n'),
    secrets: secretsIn(compose, file),
  };
}

/** Converts a project whose only service is `a`. */
export const one = (service, ...rest) => {
  const { apps, ...others } = converted(JSON.stringify({ services: { a: service } }), ...rest);
  const variables = { ...apps.a.env, ...Object.fromEntries(others.secrets.get('a')) };
  return { app: apps.a, variables, ...others };
};
