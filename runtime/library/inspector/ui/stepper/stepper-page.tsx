import { useState } from 'preact/hooks';
import { ChartFrame } from '../parts/chart/chart-frame.tsx';
import { JsonView } from '../parts/facts.tsx';
import { IconButton, Mark } from '../parts/icon.tsx';
import { useKeys } from '../parts/keys.tsx';
import { Divider } from '../parts/panes.tsx';
import { switchTheme } from '../parts/theme.ts';
import {
  described,
  fault,
  position,
  START,
  take,
  trail,
  walk,
  type Trail,
} from './stepper-store.ts';
import type { Position, WalkStep } from './wire.types.ts';

const goTo = (at: number) => (): void => void walk({ ...trail.value, at });

const reveal = (step: HTMLElement | null): void => step?.scrollIntoView({ block: 'nearest' });

/** Changes the step at `at`, and keeps the later ones. */
function amend(at: number, change: Partial<WalkStep>): void {
  const changed = { ...trail.value.steps[at], ...change } as Trail['steps'][number];
  const steps = trail.value.steps.with(at, change.forced ? described(changed) : changed);
  void walk({ ...trail.value, steps });
}

/** Edits the data of the step that is shown. The step is replayed whenever the text is valid. */
function DataField({ at, guess }: { readonly at: number; readonly guess: unknown }) {
  const [typed, setText] = useState<string>();
  const { data = guess, known, transition } = trail.value.steps[at] ?? {};
  const kind = known?.find(({ id }) => id === transition)?.kind;
  const text = typed ?? JSON.stringify(data, null, 1) ?? '';
  const [isValid, setValid] = useState(true);
  const edit = (value: string): void => {
    setText(value);
    try {
      amend(at, { data: value.trim() === '' ? undefined : JSON.parse(value) });
      setValid(true);
    } catch {
      setValid(false);
    }
  };
  return (
    <label>
      <h3>
        {at === 0 ? 'Input' : ({ done: 'Output', error: 'Error' }[String(kind)] ?? 'Event data')}{' '}
        (JSON)
      </h3>
      <textarea
        rows={Math.min(8, text.split('\n').length + 1)}
        value={text}
        spellcheck={false}
        aria-invalid={!isValid}
        onBlur={() => text.trim() === '' && setText(undefined)}
        onInput={({ currentTarget }) => edit(currentTarget.value)}
      />
      {isValid && guess !== undefined && (
        <p class="problem">This value is a guess. You can edit it.</p>
      )}
      {!isValid && <p class="problem">This is not valid JSON.</p>}
    </label>
  );
}

function Details({ shown }: { readonly shown: Position }) {
  const { guards, effects, context, problems, aids, skipped } = shown;
  const { steps, at } = trail.value;
  return (
    <div class="scrolled">
      <ol aria-label="Steps">
        {steps.map(({ label }, index) => (
          <li key={index} ref={index === at ? reveal : null} class={index > at ? 'later' : ''}>
            <button type="button" aria-pressed={index === at} onClick={goTo(index)}>
              <span>{label}</span>
              {aids[index]?.guess !== undefined && <em>guessed</em>}
              {aids[index]?.isForced && <em>forced</em>}
            </button>
            {problems[index] && (
              <p class="problem" role="alert">
                Skipped: {problems[index]}
              </p>
            )}
          </li>
        ))}
      </ol>
      <DataField
        key={`${at} ${steps[at]?.transition} ${trail.value.machine}`}
        at={at}
        guess={aids[at]?.guess}
      />
      {skipped.map((message) => (
        <p key={message} class="problem">
          Left out code that threw: {message}
        </p>
      ))}
      {guards.length > 0 && <h3>Guards</h3>}
      {guards.map(({ transition, text, result, actual }) => (
        <label key={transition} class="guard">
          <input
            type="checkbox"
            checked={result}
            onChange={() => amend(at, { forced: { ...steps[at]?.forced, [transition]: !result } })}
          />
          <span>
            <code>{text}</code> {actual && <em>forced; the guard {actual}</em>}
          </span>
        </label>
      ))}
      {effects.length > 0 && <h3>Effects (not run)</h3>}
      <ul class="moments">
        {effects.map((text, index) => (
          <li key={index}>{text}</li>
        ))}
      </ul>
      <h3>Context</h3>
      <JsonView value={context} before={undefined} />
    </div>
  );
}

/** The second click of a double click would take whatever transition is under the pointer by then. */
function ignoreRepeats(click: MouseEvent): void {
  if (click.detail > 1 && (click.target as Element).closest('svg.chart')) click.stopPropagation();
}

function Chart({ shown: { chart, active, taken, status } }: { readonly shown: Position }) {
  const { steps, at } = trail.value;
  const hint = {
    done: 'The machine has finished.',
    error: 'The machine cannot start.',
  }[status];
  return (
    <section class="panel view" aria-label="Statechart" onClickCapture={ignoreRepeats}>
      <ChartFrame
        drawn={{ chart }}
        light={{ active, taken, pulse: at, ...(status === 'active' && { onTake: take }) }}
      />
      <div class="bar scrubber">
        <IconButton icon="back" name="Back" disabled={at === 0} onClick={goTo(at - 1)} />
        <IconButton
          icon="forward"
          name="Forward"
          disabled={at === steps.length - 1}
          onClick={goTo(at + 1)}
        />
        <button
          type="button"
          onClick={() => void walk({ ...trail.value, steps: steps.slice(0, 1), at: 0 })}
        >
          Reset
        </button>
        <span class="soft" role="status">
          {hint ?? 'Click a highlighted event to take its transition.'}
        </span>
      </div>
    </section>
  );
}

const Replaced = ({ lines }: { readonly lines: readonly string[] }) => (
  <details class="offer replaced" open={lines.length <= 3}>
    <summary>
      {lines.length === 1 ? '1 import was' : `${lines.length} imports were`} replaced. Guards and
      actions get placeholders instead.
    </summary>
    <ul>
      {lines.map((line) => (
        <li key={line}>{line}</li>
      ))}
    </ul>
  </details>
);

/** Steps through a machine that is not running. */
export function StepperPage() {
  useKeys();
  const shown = position.value;
  return (
    <>
      <header>
        <span class="brand">
          <Mark />
          <h1>{shown?.chart.name}</h1>
        </span>
        <span class="chip plain">no actor is running</span>
        <div class="tools">
          {shown && shown.machines.length > 1 && (
            <select
              aria-label="Machine"
              value={shown.machine}
              onChange={({ currentTarget }) =>
                void walk({ ...START, machine: currentTarget.value })
              }
            >
              {shown.machines.map((name) => (
                <option key={name}>{name}</option>
              ))}
            </select>
          )}
          <IconButton icon="theme" name="Toggle theme" onClick={switchTheme} />
        </div>
      </header>
      {fault.value && (
        <pre class="offer bad" role="alert">
          {fault.value}
        </pre>
      )}
      {shown?.replaced?.length ? <Replaced lines={shown.replaced} /> : undefined}
      {shown && (
        <main class="stepper">
          <Chart shown={shown} />
          <section class="panel facts" aria-label="Steps and details">
            <div class="bar">
              <h2>Steps</h2>
            </div>
            <Details shown={shown} />
          </section>
          <Divider pane="side" />
        </main>
      )}
    </>
  );
}
