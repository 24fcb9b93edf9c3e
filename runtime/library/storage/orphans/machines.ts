/** Runs the release check for the durable actors that are not keyed. */
import { isSupervisorSpec, resumeOf, type ChildSpec } from '../../../../supervisor/child-spec.ts';
import { isLenient } from '../../../../supervisor/durable/resume-options.ts';
import type { Journal } from '../../../../supervisor/index.ts';
import { releaseIdentity } from '../../../../supervisor/keyed/kind.ts';
import { parsed } from '../../../../supervisor/keyed/records.ts';
import { isMachine } from '../../../../supervisor/xstate/shape.ts';
import { CHECK_MS, isChecked as isCheckedWith } from '../keyed/admission.ts';
import type { Candidate, StoredActor } from '../keyed/release-check.ts';
import { describeRelease, isChanged } from '../keyed/release.ts';
import type { Outline, SharedRelease } from './outline.ts';
import type { Places } from './places.ts';
import type { CheckOptions } from './report.ts';

/** What the next child can reuse if it has the same machine and options, as thousands may. */
interface Sibling {
  readonly spec: ChildSpec;
  readonly identity: ReturnType<typeof releaseIdentity>;
  readonly old: SharedRelease | undefined;
  /** The result of a check depends on the child's actors, so it cannot be reused. */
  readonly needsCheck: boolean;
  readonly places: string[];
}

/** Returns the releases to remember. Rejects with MESH_ERR_CLUSTER_RELEASE_REFUSED. */
export async function checkMachines(
  journal: Journal,
  places: Places,
  placed: ReadonlyMap<string, readonly string[]>,
  previous: readonly Outline[],
  options: CheckOptions,
): Promise<SharedRelease[]> {
  const { clock, logger } = options;
  const isChecked = isCheckedWith(options);
  const endMs = clock.monotonicNow() + CHECK_MS;
  const oldReleases = new Map<string, SharedRelease>();
  for (const old of previous.flatMap(({ releases }) => releases))
    for (const place of old.places) oldReleases.set(place, old);

  function* actorsAt(place: string, { template }: Candidate): Generator<StoredActor> {
    for (const name of placed.get(place) ?? []) {
      const { record, isSound } = journal.load(name) ?? {};
      if (!record || !isSound) continue;
      // A permanent child starts again instead of showing its result.
      if (template.restart === 'permanent' && parsed(record).snapshot?.status === 'done') continue;
      yield { path: places.formerPaths.toCurrent(name), record };
    }
  }

  // Many children may use one machine, which is then stored once.
  const releases = new Map<string, SharedRelease & { places: string[] }>();
  let last: Sibling | undefined;

  for (const [place, spec] of places.specs) {
    if (isSupervisorSpec(spec) || !isMachine(spec.logic)) continue;
    const resume = resumeOf(spec);
    const ownerName = places.isTemplate(place) ? place.slice(0, place.lastIndexOf('/')) : place;
    const owner = ownerName === place ? spec : places.specs.get(ownerName);
    if (!resume || isLenient(resume) || (owner?.type === 'supervisor' && owner.keyed)) continue;

    const old = oldReleases.get(place);
    const twin: Sibling | undefined =
      last?.spec.logic === spec.logic && last.spec.resume === spec.resume ? last : undefined;
    if (twin && twin.old === old && !twin.needsCheck) {
      twin.places.push(place);
      continue;
    }

    const path = places.formerPaths.toCurrent(ownerName);
    const identity = twin?.identity ?? releaseIdentity(spec);
    const candidate: Candidate = { path, template: { ...spec, resume }, ...identity };
    const release = describeRelease(candidate, isChecked);
    let accepted = old?.accepted ?? [];
    // Without the previous release, nothing shows that the machine has changed.
    const needsCheck = isChecked && old !== undefined && isChanged(old, release);
    if (needsCheck) {
      const { checkActors } = await import('../keyed/release-check.ts');
      accepted = await checkActors(actorsAt(place, candidate), candidate, old, {
        clock,
        logger,
        endMs,
      });
    }

    const key = JSON.stringify([
      release.id,
      release.migrate,
      release.traits,
      release.finishing,
      release.events,
      release.childHandlers,
      accepted,
    ]);
    const shared = releases.get(key) ?? { ...release, accepted, places: [] as string[] };
    releases.set(key, shared);
    shared.places.push(place);
    last = { spec, identity, old, needsCheck, places: shared.places };
  }
  return [...releases.values()];
}
