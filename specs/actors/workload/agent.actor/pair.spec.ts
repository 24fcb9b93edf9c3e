import { createAgentAppLogic } from '../../../../actors/workload/agent.actor.ts';
import { createInstanceLogic } from '../../../../actors/workload/instance.actor.ts';
import type { Fabric } from '../../../../actors/workload/ports/fabric.ts';
import type { WorkloadPorts } from '../../../../actors/workload/ports/instance.ts';
import type { Supervision } from '../../../../actors/workload/ports/supervision.ts';
import {
  agentAppMachine,
  goalOf,
  type AgentAppContext,
} from '../../../../machines/workload/agent-app.machine.ts';
import { DEFAULT_SETTINGS } from '../../../../machines/workload/instance-rules.ts';
import type { Gates } from '../../../support/model/gates.ts';
import type { Walker } from '../../../support/model/lane.ts';
import { modelWalk } from '../../../support/model/model-walk.suite.ts';
import {
  agentAppModel,
  suffixOf,
} from '../../../../runtime/built-in-machines/models/workload-models.ts';

type Down = Parameters<Supervision['watch']>[1];

/** A tree of which only the ends of instances are seen. */
function treeOf(watchers: Map<string, Down>, walker: Walker): Partial<Supervision> {
  return {
    send: (_, event) => {
      walker.send(event);
      return true;
    },
    watch: (path, listener) => {
      watchers.set(path.slice(path.lastIndexOf('/') + 1), listener);
      return () => undefined;
    },
    snapshotOf: () => undefined,
    startChild: (path) => Promise.resolve({ ok: true, path, incarnation: 1 }),
    terminateChild: () => Promise.resolve({ ok: true }),
  };
}

/** A store whose slow calls are gates and whose other calls answer at once. */
function fabricOf(gates: Gates, walker: Walker, settings: { stableMs: number }): Partial<Fabric> {
  return {
    history: async () => [],
    instances: async () =>
      walker.snapshot().value === 'recovering' ? (await gates.wait('recoverSlot')).found : [],
    recordInstance: () => gates.wait('recordInstance'),
    promote: async () => {
      settings.stableMs = (await gates.wait('switchTraffic')).trialMs;
    },
    reportSlot: () => gates.wait('reportSlot'),
  };
}

modelWalk(agentAppMachine, {
  models: [agentAppModel],
  bind: (gates, walker) => {
    const watchers = new Map<string, Down>();
    const contextOf = (): AgentAppContext => walker.snapshot().context as AgentAppContext;
    const settings = { ...DEFAULT_SETTINGS };
    const ports = {
      fabric: fabricOf(gates, walker, settings),
      files: { settings: () => Promise.resolve(settings), unpack: () => gates.wait('unpackFiles') },
      processes: {},
      tree: treeOf(watchers, walker),
      random: {
        hex: () => suffixOf(goalOf(contextOf()) ?? { digest: '' as never }),
        fraction: () => 0,
      },
      clock: { now: () => 0 },
    } as unknown as WorkloadPorts;
    return {
      reset: () => watchers.clear(),
      logic: createAgentAppLogic(ports, createInstanceLogic(ports)),
      facts: {
        'report.failed': ({ message }: { message: string }) => gates.fail('reportSlot', message),
        // Whoever watches is told so by the tree; where nobody does, the fact itself is sent.
        'instance.lost': (event: { type: string; instance: string }) => {
          const notify = watchers.get(event.instance);
          const reason = { type: 'killed' } as const;
          if (notify) notify({ type: 'down', path: event.instance, incarnation: 1, reason });
          else walker.send(event);
        },
      },
    };
  },
  // A record made by the binding has times and tokens of its own.
  essence: ({ active, candidate, standby, lastServed, ...context }) => ({
    ...context,
    active: active?.instance,
    candidate: candidate?.instance,
    standby: standby?.instance,
    lastServed: lastServed?.instance,
  }),
});
