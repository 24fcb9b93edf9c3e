/** Runs the release check for the durable actors that are not keyed. */
import { isSupervisorSpec, resumeOf, type ChildSpec } from '../../../../supervisor/child-spec.ts';
import { isLenient } from '../../../../supervisor/durable/resume-options.ts';
import type { Journal } from '../../../../supervisor/index.ts';
import { releaseIdentity } from '../../../../supervisor/keyed/kind.ts';
import { parsed } from '../../../../supervisor/keyed/records.ts';
import { isMachine } from '../../../../supervisor/xstate/shape.ts';
import { CHECK_MS, isOnTrial } from '../keyed/admission.ts';
import type { Candidate, StoredActor } from '../keyed/release-check.ts';
import { describeRelease, isChanged } from '../keyed/release.ts';
import type { Outline, SharedRelease } from './outline.ts';
import type { Places } from './places.ts';
import type { CheckOptions } from './report.ts';

/** Returns the releases to remember. Rejects with MESH_ERR_CLUSTER_RELEASE_REFUSED. */
export async function checkMachines(
  journal: Journal,
  places: Places,
  placed: ReadonlyMap<string, readonly string[]>,
  previous: readonly Outline[],
  { clock, logger, checkRelease }: CheckOptions,
): Promise<SharedRelease[]> {
  const isChecked = checkRelease === true || isOnTrial();
  const endMs = clock.monotonicNow() + CHECK_MS;
  const oldReleases = new Map(
    previous
      .flatMap(({ releases }) => releases)
      .flatMap((old) => old.places.map((place) => [place, old])),
  );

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
  for (const [place, candidate] of candidatesIn(places)) {
    const old = oldReleases.get(place);
    const release = describeRelease(candidate);
    let accepted = old?.accepted ?? [];
    if (isChecked && isChanged(old, release)) {
      const { checkActors } = await import('../keyed/release-check.ts');
      const terms = { clock, logger, endMs, onlyWarns: !old };
      accepted = await checkActors(actorsAt(place, candidate), candidate, old, terms);
    }

    const key = JSON.stringify([release.id, release.migrate, release.finishing, accepted]);
    if (!releases.has(key)) releases.set(key, { ...release, accepted, places: [] });
    releases.get(key)?.places.push(place);
  }
  return [...releases.values()];
}

function* candidatesIn({ specs, fixed, formerPaths }: Places): Generator<[string, Candidate]> {
  // Many siblings may have the same machine and options.
  let last: { spec: ChildSpec; identity: ReturnType<typeof releaseIdentity> } | undefined;

  for (const [place, spec] of specs) {
    if (isSupervisorSpec(spec) || !isMachine(spec.logic)) continue;
    const resume = resumeOf(spec);
    const ownerName = fixed.has(place) ? place : place.slice(0, place.lastIndexOf('/'));
    const owner = specs.get(ownerName);
    if (!resume || isLenient(resume) || (owner?.type === 'supervisor' && owner.keyed)) continue;

    if (last?.spec.logic !== spec.logic || last.spec.resume !== spec.resume)
      last = { spec, identity: releaseIdentity(spec) };
    const path = formerPaths.toCurrent(ownerName);
    yield [place, { path, template: { ...spec, resume }, ...last.identity }];
  }
}
