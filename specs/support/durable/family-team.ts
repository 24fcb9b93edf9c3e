/**
 * A team spawns a worker for each job. The worker asks a desk for approval, makes a call without an
 * `onError`, waits, and reports. Every acknowledged job must be approved and reported exactly once.
 */
import { assign, enqueueActions, forwardTo, fromPromise, sendParent, sendTo, setup } from 'xstate';

export const TEAMS = ['app/team/0', 'app/team/1', 'app/team/2'];
const DESK = 'app/desk/0';

const record = assign({ jobs: ({ context, event }) => [...context.jobs, event.job] });
const machineOf = (config, actors = {}) =>
  setup({ actors }).createMachine({ context: { jobs: [] }, ...config });

const approve = sendTo(
  ({ event }) => event.from,
  ({ event }) => ({ type: 'approved', job: event.job }),
);
const desk = machineOf({ id: 'desk', on: { approve: { actions: [record, approve] } } });

function teamOf(call) {
  const worker = machineOf(
    {
      id: 'worker',
      context: ({ input }) => ({ job: input, jobs: [] }),
      entry: sendTo(
        ({ system }) => system.get(DESK),
        ({ self, context }) => ({ type: 'approve', from: self, job: context.job }),
      ),
      on: { approved: { target: '.calling', actions: record } },
      initial: 'asking',
      states: {
        asking: {},
        calling: { invoke: { src: 'call', onDone: 'waiting' } },
        waiting: { after: { 20: 'reported' } },
        reported: {
          entry: sendParent(({ context, self }) => ({
            type: 'report',
            job: context.jobs.join(),
            id: self.id,
          })),
        },
      },
    },
    { call: fromPromise(call) },
  );
  const hire = assign(({ spawn, event }) => (spawn('worker', { input: event.job }), {}));
  const dismiss = enqueueActions(({ enqueue, event }) => enqueue.stopChild(event.id));
  const crew = machineOf(
    { id: 'crew', on: { job: { actions: hire }, report: { actions: [record, dismiss] } } },
    { worker },
  );

  // The clerk throws after the crew has hired a worker, which must then not exist.
  const isBad = ({ event }) => event.job.startsWith('bad');
  const clerk = machineOf({
    id: 'clerk',
    on: { job: [{ guard: isBad, actions: assign(() => JSON.parse('')) }, { actions: record }] },
  });
  const invoke = ['crew', 'clerk'].map((id) => ({ id, src: id }));
  return machineOf(
    {
      id: 'team',
      invoke,
      on: { job: { actions: [record, forwardTo('crew'), forwardTo('clerk')] } },
    },
    { crew, clerk },
  );
}

/** Without `keyed`, the actors are static durable children with the same paths. */
export const teamsOf = (call, keyed?) => ({
  id: 'app',
  type: 'supervisor',
  children: Object.entries({ desk, team: teamOf(call) }).map(([id, logic]) => ({
    id,
    type: 'supervisor',
    ...(keyed ? { strategy: 'simple_one_for_one', keyed } : { intensity: Infinity }),
    children: (keyed ? ['0'] : ['0', '1', '2']).map((key) => ({
      id: key,
      logic,
      resume: 'snapshot',
    })),
  })),
});

/** Returns the broken rules of a tree at rest. */
export async function auditTeams(tree, acknowledged) {
  const jobsAt = async (paths) => {
    const snapshots = await Promise.all(paths.map((path) => tree.read(path)));
    return snapshots.flatMap((snapshot) => snapshot?.context.jobs ?? []).toSorted();
  };
  const taken = await jobsAt(TEAMS);
  const violations = [...new Set([...acknowledged, ...taken])].flatMap((job) => {
    const count = taken.filter((other) => other === job).length;
    return count === (job.startsWith('bad') ? 0 : 1) ? [] : `${job} was taken ${count} times`;
  });

  for (const paths of [
    [DESK],
    ...['crew', 'clerk'].map((id) => TEAMS.map((team) => `${team}//${id}`)),
  ]) {
    const jobs = await jobsAt(paths);
    if (jobs.join() !== taken.join()) violations.push(`${paths} have ${jobs}, not ${taken}`);
  }
  return violations;
}
