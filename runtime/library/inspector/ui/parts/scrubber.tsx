import {
  details,
  go,
  isPaused,
  isPauseWanted,
  log,
  recording,
  route,
  step,
  steps,
} from '../store.ts';
import { afterEvent, clock, counted, eventName } from '../names.ts';
import type { Step } from '../wire.types.ts';
import { Icon, IconButton } from './icon.tsx';
import { goToStep } from './keys.tsx';

/** The banner shown over a statechart that displays a past state. */
export const PastBanner = ({ at }: { readonly at: Step }) => (
  <p class="then">
    <b>Not live.</b> Showing the state at {clock(at.atMs)}, {afterEvent(at.name ?? at.event)}.{' '}
    <button type="button" class="link" onClick={() => go({ at: null })}>
      {recording.value
        ? 'Go to the end'
        : isPauseWanted.value
          ? 'Back to the pause'
          : 'Back to live'}
    </button>
  </p>
);

/** The time-travel slider for an actor or a whole recording. It only changes what is displayed. */
export const Scrubber = () => (recording.value ? <RecordingScrubber /> : <ActorScrubber />);

interface SliderProps {
  readonly index: number;
  readonly count: number;
  readonly description: string;
  readonly onSeek: (index: number) => void;
  readonly isNow: boolean;
  readonly endName: string;
  readonly onEnd?: () => void;
  readonly children: string;
}

export function Slider(props: SliderProps) {
  const { index, count, description, onSeek, isNow, endName, onEnd, children } = props;
  return (
    <div class="bar scrubber">
      <button
        type="button"
        class="square"
        disabled={index <= 0}
        onClick={() => onSeek(index - 1)}
        aria-label="Back"
        title="One step back ([)"
      >
        <Icon name="back" />
      </button>
      <IconButton
        icon="forward"
        disabled={isNow}
        onClick={() => onSeek(index + 1)}
        name="Forward"
        title="One step forward (])"
      />
      <input
        type="range"
        min={0}
        max={Math.max(0, count - 1)}
        value={Math.max(0, index)}
        disabled={count < 2}
        aria-label="Step"
        aria-valuetext={description}
        onInput={({ currentTarget }) => onSeek(Number(currentTarget.value))}
      />
      <span class="soft tally">{children}</span>
      <button
        type="button"
        class={isNow && !isPaused.value ? 'live' : ''}
        onClick={onEnd ?? (() => go({ at: null }))}
        aria-pressed={isNow}
      >
        {endName}
      </button>
    </div>
  );
}

function ActorScrubber() {
  const at = step.value;
  const count = steps.value.length;
  const index = at ? steps.value.indexOf(at) : count - 1;
  const recorded = details.value?.steps.length ?? 0;
  return (
    <Slider
      index={index}
      count={count}
      description={at ? afterEvent(at.name ?? at.event) : 'now'}
      onSeek={goToStep}
      isNow={at === undefined}
      endName={isPauseWanted.value ? 'paused' : 'now'}
    >
      {at
        ? `step ${index + 1 - (count - recorded)} of ${recorded}`
        : `${counted(recorded, 'step')} recorded`}
    </Slider>
  );
}

/** The slider for a whole recording, with one position per log row. */
export function RecordingScrubber() {
  const info = recording.value;
  if (!info) return null;
  const at = route.value.at ?? info.lastSeq;
  const row = log.value.find(({ seq }) => seq === at);
  const count = info.lastSeq - info.firstSeq + 1;
  return (
    <Slider
      index={at - info.firstSeq}
      count={count}
      description={row ? `${clock(row.atMs)}, ${row.text}` : `line ${at}`}
      onSeek={(index) => {
        const seq = Math.min(info.lastSeq, Math.max(info.firstSeq, info.firstSeq + index));
        go({ at: seq === info.lastSeq ? null : seq });
      }}
      isNow={route.value.at === null}
      endName="end"
    >
      {row ? `${clock(row.atMs)} · ${eventName(row.text)}` : `${count} lines`}
    </Slider>
  );
}
