import { getShortestPaths } from '@xstate/graph';
import { graphOptions, machines } from 'mycelium-mesh/machines';
import { testMachine } from 'mycelium-mesh/testing';

const { machine, model, models } = machines.rollout;

// Find a shortest path to the end of a deployment with @xstate/graph.
const paths = getShortestPaths(machine, graphOptions(model));
const finished = paths.find(({ state }) => state.status === 'done');
console.log(finished?.steps.map(({ event }) => event.type).join(' → '));

// Take every transition, with both deployment strategies.
const { failures, uncovered } = testMachine(machine, models);
console.log(`${failures.length} failures, ${uncovered.length} transitions not taken`);
