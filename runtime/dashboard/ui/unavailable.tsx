import type { Availability } from '../../library/inspector/ui/views.types.ts';
import type { MeshView } from './views.types.ts';
import { isLive, recording } from '../../library/inspector/ui/store.ts';
import { Empty, Hint } from '../../library/inspector/ui/parts/panel.tsx';

interface UnavailableProps {
  /** The name as it appears mid-sentence: `peers`, `Coordinator`. */
  readonly what: string;
  /** Undefined until the server has responded. */
  readonly availability: Availability<object> | undefined;
}

/** A placeholder that explains why something is unavailable and how to enable it. */
export function Unavailable({ what, availability }: UnavailableProps) {
  if (recording.value)
    return <Empty title="Not recorded">A recording contains only actors and their events.</Empty>;
  if (availability === undefined || availability.available)
    return <Empty title={isLive.value ? `Loading the ${what}…` : 'Connecting…'} />;
  return (
    <Empty title={`No ${what} available`}>
      {availability.why} <Hint text={availability.hint} />
    </Empty>
  );
}

/** The Servers page's data when a mesh is running. */
export type Known = Extract<MeshView, { available: true }>;

/** The props of every panel on the Servers page. */
export interface MeshPart {
  readonly view: Known;
}
