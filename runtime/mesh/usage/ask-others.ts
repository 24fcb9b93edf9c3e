import type { MeshParts } from '../compose.ts';
import { ANSWER_MS } from '../server-api/machine-views.ts';

/** What the other machines answer in time, and which of them do not. */
export async function askOthers<Answer>(
  { machines, machine: here, ports }: MeshParts,
  path: string,
  body?: unknown,
): Promise<{ readonly answers: ReadonlyMap<string, Answer>; readonly silent: readonly string[] }> {
  const answers = new Map<string, Answer>();
  if (machines === undefined) return { answers, silent: [] };
  const others = machines.view().flatMap(({ name }) => (name === here ? [] : [name]));
  const signal = AbortSignal.timeout(ANSWER_MS);
  const call = { method: 'POST', body: body ?? {}, timeoutMs: ANSWER_MS, signal } as const;
  await Promise.all(
    machines.others().map((name) =>
      machines.links.json<Answer>(name, path, call).then(
        (answer) => void answers.set(name, answer),
        (error: unknown) => ports.warn(`${path.slice(1)} of ${name}`, error),
      ),
    ),
  );
  return { answers, silent: others.filter((name) => !answers.has(name)) };
}
