import { useEffect, useState } from 'preact/hooks';
import type {
  Flow,
  FlowKind,
  FlowOutcome,
  FlowState,
  FlowStep,
  FlowSummary,
} from '../../../flows/flow.types.ts';
import { sampleRequests } from '../api.ts';
import { counted, leavesOf, timeOfDay } from '../names.ts';
import { ChartFrame } from '../parts/chart/chart-frame.tsx';
import { save } from '../parts/chart/exports.tsx';
import { Icon, IconButton } from '../parts/icon.tsx';
import { Empty } from '../parts/panel.tsx';
import type { Severity } from '../parts/severity.ts';
import { Badge } from '../parts/status.tsx';
import { hashOf } from '../route.ts';
import { go, hasMesh, isLive, route, zoom } from '../store.ts';
import { flowToMermaid, onlyGroup } from './flow-diagram.ts';
import { FlowSequence } from './flow-sequence.tsx';
import { flowCharts, flows, isOfKind, loadFlowChart, shownFlow } from './flow-store.ts';

const KINDS: Readonly<Record<FlowKind, string>> = {
  publish: 'Packages',
  deployment: 'Deployments',
  request: 'Requests',
  certificate: 'Certificates',
  recovery: 'Recoveries',
  sync: 'Gossip syncs',
};

const SEVERITIES: Readonly<Record<FlowOutcome, Severity>> = {
  running: 'busy',
  succeeded: 'good',
  failed: 'bad',
  refused: 'bad',
  superseded: 'idle',
};

/** With more lanes, the statechart opens below the diagram rather than beside it. */
const LANES_BESIDE_CHART_MAX = 5;

const Outcome = ({ flow }: { readonly flow: FlowSummary }) => (
  <Badge severity={SEVERITIES[flow.outcome]} text={flow.outcome} />
);

function FlowList() {
  const { subject, filter } = route.value;
  const shownId = shownFlow.value?.id;
  const listed = flows.value?.filter(isOfKind).toReversed() ?? [];

  return (
    <section class="panel flow-list" aria-label="Flows">
      <div class="bar">
        <select
          aria-label="Kind of flow"
          value={filter}
          onChange={({ currentTarget }) => go({ filter: currentTarget.value })}
        >
          <option value="">All flows</option>
          {Object.entries(KINDS).map(([kind, name]) => (
            <option key={kind} value={kind}>
              {name}
            </option>
          ))}
        </select>
        <button
          type="button"
          class="push"
          aria-pressed={subject === null}
          title="Always show the newest flow"
          onClick={() =>
            go({
              subject: subject === null && shownId !== undefined ? String(shownId) : null,
              at: null,
            })
          }
        >
          <Icon name="play" />
          Follow
        </button>
      </div>

      <ul class="scrolled">
        {listed.map((flow) => (
          <li key={flow.id}>
            <a
              href={hashOf({ ...route.value, subject: String(flow.id), at: null })}
              aria-current={flow.id === shownId ? 'true' : undefined}
            >
              <strong title={flow.title}>{flow.title}</strong>
              <span class="soft">{timeOfDay(flow.startedAtMs)}</span>
              <Outcome flow={flow} />
            </a>
          </li>
        ))}
      </ul>

      {hasMesh.value && (
        <p class="foot">
          <button
            type="button"
            title="Record how the proxy routes the next requests"
            onClick={() => {
              go({ subject: null, at: null, filter: filter && 'request' });
              void sampleRequests();
            }}
          >
            Sample requests
          </button>
        </p>
      )}
    </section>
  );
}

/** Narrows a deployment to one agent. */
function AgentSelect({ flow }: { readonly flow: Flow }) {
  const agents = [...new Set(flow.participants.flatMap(({ group }) => group ?? []))].toSorted();
  if (agents.length < 2 || !['deployment', 'request'].includes(flow.kind)) return null;
  return (
    <select
      aria-label="Agent"
      value={agents.find((name) => name === route.value.agent) ?? ''}
      onChange={({ currentTarget }) => go({ agent: currentTarget.value || undefined, at: null })}
    >
      <option value="">All agents</option>
      {agents.map((name) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
}

/** `{ on: { lamp: 'lit' } }` has the active states `on`, `on.lamp` and `on.lamp.lit`. */
const activeIn = (value: FlowState['value']): string[] =>
  typeof value === 'string'
    ? [value]
    : Object.entries(value).flatMap(([key, inner = {}]) => [
        key,
        ...activeIn(inner).map((id) => `${key}.${id}`),
      ]);

function StateChart({ state }: { readonly state: FlowState }) {
  const { machine, value } = state;
  useEffect(() => {
    zoom.value = null;
    void loadFlowChart(machine);
  }, [machine, isLive.value]);
  const drawn = flowCharts.value.get(machine);
  const active = activeIn(value);
  return drawn ? (
    <ChartFrame key={machine} drawn={drawn} light={{ active, taken: [] }} />
  ) : (
    <div class="frame">
      <Empty title="Loading the statechart…" />
    </div>
  );
}

function StepPanel({ flow, step }: { readonly flow: Flow; readonly step: FlowStep }) {
  const [chosen, choose] = useState<string>();
  const state = step.states.find(({ path }) => path === chosen) ?? step.states[0];
  const { steps } = onlyGroup(flow, route.value.agent);
  const move = (by: number) => () => go({ at: (steps[steps.indexOf(step) + by] ?? step).seq });
  return (
    <section class="panel flow-state" aria-label="Statechart at this step">
      <div class="bar">
        <h2>
          Step {step.seq}: {step.name}
        </h2>
        <span class="push" />
        <IconButton icon="back" name="Previous step" onClick={move(-1)} />
        <IconButton icon="forward" name="Next step" onClick={move(1)} />
        <IconButton icon="cross" name="Close the statechart" onClick={() => go({ at: null })} />
      </div>
      {state ? (
        <StateChart state={state} />
      ) : (
        <Empty title="No statechart for this step">
          {step.isInferred
            ? 'The step happened outside this supervision tree, and was inferred from its result.'
            : 'No state machine handled this step.'}
        </Empty>
      )}
      {state && (
        <div class="flow-actor">
          {step.states.map(({ path, machine }) => (
            <button
              key={path}
              type="button"
              title={path}
              aria-pressed={path === state?.path}
              onClick={() => choose(path)}
            >
              {machine}
            </button>
          ))}
          <span class="soft" title={state.path}>
            in state <strong>{leavesOf(activeIn(state.value)).join(', ')}</strong>
          </span>
        </div>
      )}
    </section>
  );
}

function NoFlow() {
  const { subject } = route.value;
  if (flows.value === undefined || flows.value.some(({ id }) => String(id) === subject))
    return <Empty title="Loading…" />;
  return subject === null ? (
    <Empty title="No flows yet">
      Packages, deployments, certificate requests, Coordinator recoveries and gossip syncs appear
      here as they happen.
    </Empty>
  ) : (
    <Empty title={`Flow ${subject} was not found`}>
      Only the newest flows of each kind are kept, and only until the process exits.
    </Empty>
  );
}

/** Lists the recorded flows, and shows one of them as a sequence diagram. */
export function FlowsPage() {
  const { subject, at } = route.value;
  const flow =
    subject === null || subject === String(shownFlow.value?.id) ? shownFlow.value : undefined;
  const step = subject === null ? undefined : flow?.steps.find(({ seq }) => seq === at);
  const isWide =
    flow !== undefined &&
    onlyGroup(flow, route.value.agent).participants.length > LANES_BESIDE_CHART_MAX;
  return (
    <>
      <FlowList />
      <div class={isWide ? 'flow-panels stacked' : 'flow-panels'}>
        <section class="panel" aria-label="Flow">
          {flow ? (
            <>
              <div class="bar">
                <h2>{flow.title}</h2>
                <Outcome flow={flow} />
                <span class="soft">
                  {flow.code ?? counted(flow.stepCount, 'step')}
                  {flow.kind === 'publish' && ', inferred from the package'}
                </span>
                <span class="push" />
                <AgentSelect flow={flow} />
                <button
                  type="button"
                  title="Export as a Mermaid sequence diagram"
                  onClick={() =>
                    save(`${flow.kind}-${flow.id}.mmd`, 'text/plain', flowToMermaid(flow))
                  }
                >
                  <Icon name="download" />
                  Mermaid
                </button>
              </div>
              <FlowSequence
                key={flow.id}
                flow={flow}
                selected={step?.seq ?? null}
                isFollowing={subject === null || flow.outcome === 'running'}
                onSelect={({ seq }) => go({ subject: String(flow.id), at: seq })}
              />
            </>
          ) : (
            <NoFlow />
          )}
        </section>
        {flow && step && <StepPanel flow={flow} step={step} />}
      </div>
    </>
  );
}
