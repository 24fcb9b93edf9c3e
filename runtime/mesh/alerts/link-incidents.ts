/** Turns the broken links between servers into incidents. */
import { formatBrokenLink, brokenLinksOf, type MachineView } from '../servers/server-problems.ts';
import type { Observation, Problem } from './incidents.ts';

/** There is one incident for each pair of servers, whichever direction is broken. */
export function linkIncidents(all: readonly Omit<MachineView, 'nodes' | 'data'>[]): Observation {
  const problems = new Map<string, Problem>();
  const [unsure, ends] = [new Set<string>(), new Map<string, string>()];
  for (const from of all)
    for (const to of all) {
      const pair = [from.name, to.name].toSorted();
      const key = `link ${pair.join(' ')}`;
      // The link to a server that is down has not been repaired.
      if (!from.isHeard || !to.isHeard) unsure.add(key);
      else ends.set(key, `The link between ${pair.join(' and ')} works again`);
      const link = brokenLinksOf(from, all).find((one) => one.to === to.name);
      if (link === undefined || problems.has(key)) continue;
      const text = formatBrokenLink(from.name, link).slice(0, -1);
      problems.set(key, {
        key,
        kind: 'machine',
        app: null,
        text,
        command: 'mesh node ls',
        isShared: true,
      });
    }
  return { problems: [...problems.values()], unsure, ends };
}
