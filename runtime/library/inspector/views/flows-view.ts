/** Answers the requests of the Flows view. */
import type { Tree } from '../../../../supervisor/index.ts';
import { drawnChart } from '../../charts/chart.ts';
import { flowChart, flowRecords, flowsOnDemandOf, isFlowSource } from '../../flows/flow-log.ts';
import { inspectError } from '../errors.ts';
import type { InspectorOptions } from '../inspector.types.ts';
import type { FlowsRequest } from '../server/link.types.ts';
import type { FlowsView } from '../ui/flows/flows.types.ts';

/** Answers for the trees of a page. Undefined for an unknown flow or machine. */
export function flowsView(
  request: FlowsRequest,
  members: readonly (Pick<InspectorOptions, 'flows'> & { readonly tree: Tree })[],
): unknown {
  const own = members.map(({ tree }) => tree);
  const trees = members.some(({ flows }) => flows === 'process') ? undefined : own;
  switch (request.what) {
    case 'flows':
      return {
        available: trees?.some(isFlowSource) ?? true,
        flows: flowRecords(trees).map((record) => record.summary()),
      } satisfies FlowsView;
    case 'flow':
      return flowRecords(trees)
        .find(({ id }) => id === request.id)
        ?.flow();
    case 'sample': {
      const [forMs] = own.flatMap((tree) => flowsOnDemandOf(tree)?.sampleRequests() ?? []);
      if (forMs !== undefined) return { forMs };
      throw inspectError(
        'MESH_ERR_INSPECT_UNKNOWN',
        'Requests can only be sampled in a mesh with an access log.',
        {
          hint: 'Remove `access_log = false` from mesh.toml.',
        },
      );
    }
    case 'flowChart':
      return drawnChart(flowChart(request.machine));
  }
}
