/** Diffs of the app list. The server computes them and the browser applies them. */
import type { WorkloadLine, WorkloadsView } from './views.types.ts';

type Known = Extract<WorkloadsView, { available: true }>;

export interface AppChanges extends Omit<Known, 'apps'> {
  /** The changed fields of each app, or all fields for a new app. */
  readonly changed: readonly (Partial<WorkloadLine> & Pick<WorkloadLine, 'app'>)[];
  readonly gone: readonly string[];
}

export function changesBetween(before: Known, { apps, ...rest }: Known): AppChanges {
  const old = new Map(before.apps.map((line) => [line.app, line]));
  const changed = apps.flatMap((line) => {
    const known = old.get(line.app);
    old.delete(line.app);
    const fields = Object.entries(line).filter(
      ([name, value]) => JSON.stringify(value) !== JSON.stringify(known?.[name as 'app']),
    );
    return fields.length === 0 ? [] : [{ ...Object.fromEntries(fields), app: line.app }];
  });
  return { ...rest, changed, gone: [...old.keys()] };
}

/**
 * Applies a diff. An unchanged app keeps its object identity, so it is not rendered again. New apps
 * come last.
 */
export function withChanges(before: Known, { changed, gone, ...rest }: AppChanges): Known {
  const apps = new Map(before.apps.map((line) => [line.app, line]));
  for (const app of gone) apps.delete(app);
  for (const one of changed) apps.set(one.app, { ...apps.get(one.app), ...one } as WorkloadLine);
  return { ...rest, apps: [...apps.values()] };
}

/** The changes to the app list since it was last sent. */
export interface AppsMessage {
  readonly type: 'apps';
  readonly changes: AppChanges;
}
