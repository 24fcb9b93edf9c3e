/**
 * What the commands mean when they run one at a time. It shares no code with the mesh. A history is right if this model, given
 * the commands in a permitted order and with their exit codes, ends in the state that the mesh has stored.
 */
import {
  hostOf,
  isAdjustment,
  isDecision,
  isDeployment,
  isRemoval,
  isRollback,
  stopsApp,
  versionIn,
} from './commands.ts';
import { KINDS } from './packages.ts';

/** `good` lists the versions that a rollback can return to, with the current one last. */
const NO_APP = {
  intent: 'absent',
  version: undefined,
  kind: undefined,
  good: [],
  instances: undefined,
  workers: 1,
  /** Scaling the worker of a stopped app starts only the worker. */
  isWorkerAlone: false,
  host: undefined,
  once: undefined,
};
const NO_SETTINGS = {
  variables: [],
  workerVariables: [],
  mode: undefined,
  secret: undefined,
  hasUrl: false,
};
const EMPTY = { ...NO_APP, ...NO_SETTINGS, hasDatabase: false, hasStoppedApi: false };

const hasWorker = ({ kind }) => KINDS[kind]?.worker !== false;
const exists = ({ intent }) => intent !== 'absent';
const stopped = (state) =>
  exists(state) ? { ...state, intent: 'stop', isWorkerAlone: false } : state;

function withVersion(state, { version, kind, once }, earlier = state.good) {
  return {
    ...state,
    intent: 'run',
    version,
    kind,
    once,
    instances: state.instances ?? 1,
    good: [...earlier, { version, kind, once }],
  };
}

function deploy(state, call) {
  const { number, kind, hasHost, hasOnce, hasCount, hasWorkerCount, dropsHost } = call;
  // A new version of an app that was scaled to zero gets one instance.
  const instances = hasCount ? number : state.instances || 1;
  const next = withVersion(
    { ...state, instances, workers: hasWorkerCount ? number : state.workers },
    {
      version: versionIn(call),
      kind,
      once: hasOnce ? `${number}` : undefined,
    },
  );
  if (dropsHost) return { ...next, host: undefined };
  return hasHost ? { ...next, host: hostOf(number) } : next;
}

function rolledBack(state) {
  const earlier = state.good.filter(({ version }) => version !== state.version);
  return earlier.length > 0 && withVersion(state, earlier.at(-1), earlier.slice(0, -1));
}

/** The first generation is that of the set-up. */
const atFirstGeneration = (state) => withVersion(state, { version: 1, kind: 'good' }, []);

const withVariable = (state, { number }) => ({
  ...state,
  variables: [...new Set([...state.variables, `NAME_${number}`])],
});

/** An app whose first deployment did not succeed starts with that version. */
const started = (state) =>
  exists(state) &&
  (state.good.length > 0 ? { ...state, intent: 'run' } : withVersion(state, state));

const withApi = (state, { hasApi, number }) =>
  hasApi ? { ...state, api: number, hasStoppedApi: false } : state;
const erased = (state) => ({ ...state, ...NO_APP, ...NO_SETTINGS });
/** The app's settings stay with its volume. */
const removed = (state) =>
  state.hasVolume ? { ...state, ...NO_APP, workerVariables: [] } : erased(state);

/** Each returns the state after a success, or false if the command must be refused. */
const EFFECTS = {
  run: deploy,
  'git push': deploy,
  apply: (state, call) => ({
    ...withApi(deploy(state, call), call),
    variables: [`FILE_${call.number}`],
    mode: undefined,
    host: call.hasHost ? hostOf(call.number) : undefined,
  }),
  rollback: rolledBack,
  'rollback 1': atFirstGeneration,
  'rollback 1 --settings': (state) => ({
    ...atFirstGeneration(state),
    variables: ['NAME_0'],
    mode: undefined,
    secret: '0',
    hasUrl: false,
  }),
  stop: (state) => exists(state) && stopped(state),
  rm: (state) => exists(state) && removed(state),
  'rm --data': (state) => ({
    ...erased(state),
    workerVariables: exists(state) ? [] : state.workerVariables,
    volume: undefined,
  }),
  restart: started,
  scale: (state, { number }) => exists(state) && { ...started(state), instances: number },
  'restart worker': (state) => EFFECTS['scale worker'](state, { number: state.workers }),
  'scale worker 0': (state) => EFFECTS['scale worker'](state, { number: 0 }),
  'scale 1': (state) => EFFECTS.scale(state, { number: 1 }),
  'scale 0': (state) => EFFECTS.scale(state, { number: 0 }),
  'scale worker': (state, { number }) =>
    exists(state) && { ...state, workers: number, isWorkerAlone: true },
  'env set': withVariable,
  'env set bad': withVariable,
  'env set worker': (state, { number }) => ({
    ...state,
    workerVariables: [...state.workerVariables, `WORKER_${number}`],
  }),
  'env set mode': (state, { number }) => ({ ...state, mode: `${number}` }),
  'env rm secret': (state) => state.secret !== undefined && { ...state, secret: undefined },
  'env rm': (state) =>
    state.variables.includes('NAME_0') && {
      ...state,
      variables: state.variables.filter((name) => name !== 'NAME_0'),
    },
  'secret set': (state, { number }) => ({ ...state, secret: `${number}` }),
  'db add': (state) => ({ ...state, hasDatabase: true, hasUrl: true }),
  'data import': (state, { number }) => ({ ...state, volume: `${number}` }),
};

/** The states between the steps of a command that the client performs in several calls. */
const STAGES = {
  apply(state, call, bare) {
    // Without its request, it takes back a new app in two steps: the app, and then its variables.
    const unset = !exists(state) && {
      ...state,
      variables: [`FILE_${call.number}`],
      mode: undefined,
    };
    return [unset, ...[state, bare, unset].map((one) => one && withApi(one, call))];
  },
  rm: (state) => [stopped(state), { ...stopped(state), workers: 1, isWorkerRemoved: true }],
  'rm --data': (state) => [...STAGES.rm(state), erased(state)],
  'db add': (state) => [{ ...state, hasDatabase: true }],
  'data import': (state, call) => [stopped(state), stopped(EFFECTS[call.name](state, call))],
};

/** An app exists only after its first release command. */
const isBeingCreated = (state, unfinished) =>
  state.good.length <= 1 && unfinished.some(isDeployment);

/**
 * The model does not follow whether an empty volume or the app of a worker exists. A refusal can also rest on a step of an
 * unfinished command: `rm` removes the worker first, a second rollback would go further back than the first, and an `apply` drops
 * variables until it is rolled back.
 */
const MAY_FIND_NOTHING = {
  scale: isBeingCreated,
  restart: isBeingCreated,
  'rm --data': (state) => !exists(state) && state.volume === undefined,
  'scale worker': (state, unfinished) =>
    !hasWorker(state) ||
    state.good.length === 0 ||
    state.isWorkerRemoved ||
    unfinished.some(isRemoval),
  'env rm': (_, unfinished) => unfinished.some(({ name }) => name === 'apply'),
  rollback: (state, unfinished) => state.good.length === 2 && unfinished.some(isRollback),
};

export const overlaps = (a, b) => a !== b && a.beganMs <= b.endedMs && b.beganMs <= a.endedMs;
export const isEarlier = (a, b) => a.beganMs < b.beganMs;

/** The deployments that were unfinished when `call` began, and did not succeed. */
const unfinishedAt = (call, calls) =>
  calls.filter(
    (other) =>
      isDeployment(other) &&
      other.outcome !== 'succeeded' &&
      isEarlier(other, call) &&
      (overlaps(other, call) || other.outcome === 'unknown'),
  );

function afterSuccess(state, call, calls) {
  const next = EFFECTS[call.name](state, call);
  // A variable can be removed until the deployment that drops it has been published.
  const dropsIt = (other) =>
    isDeployment(other) && (overlaps(other, call) || other.outcome === 'unknown');
  // A slow removal is in effect if a later one has overtaken it.
  const overtakes = (other) =>
    other.name === call.name &&
    other.outcome === 'succeeded' &&
    isEarlier(call, other) &&
    overlaps(other, call);
  if (!next && call.name.startsWith('env rm'))
    return [(calls.some(dropsIt) || calls.some(overtakes)) && state];
  // An app can be stopped until its removal has ended.
  if (
    !next &&
    call.name === 'stop' &&
    calls.some((other) => isRemoval(other) && overlaps(other, call))
  )
    return [state];
  const unfinished = unfinishedAt(call, calls);
  // An app that has never run may have no volume yet.
  const withoutVolume = call.name === 'rm' && state.good.length === 0 && erased(state);
  if (unfinished.length === 0 || !isDecision(call)) return [next, next && withoutVolume];
  // A first deployment can be cancelled although its app does not exist yet.
  if (call.name !== 'rollback')
    return next ? [next, withoutVolume] : [state, isRemoval(call) && removed(state), withoutVolume];

  const previous = calls.findLast((other) => !isAdjustment(other) && isEarlier(other, call));
  // Of two rollbacks at once, the second may also take the place of the first.
  const onlyCancels =
    !isRollback(previous) && previous.outcome === 'replaced' && unfinished.includes(previous);
  // If neither names a generation, the second may go back from the target of the first, which exits with 6.
  const goesFurther =
    previous.name === 'rollback' && previous.outcome === 'replaced' && overlaps(previous, call);
  // A request that has not been published ends with its server, and then there is nothing to cancel.
  if (onlyCancels && !previous.hasLostServer) return [state];
  return [state, next, goesFurther && next && rolledBack(next)];
}

/** An `apply` says so if it cannot take back its first app, or if a newer `apply` has stopped the first version of that app. */
function withApiLeft(state, call, calls) {
  const { message = '', details } = call.error ?? {};
  const hasNewer = calls.some((other) => other.hasApi && isEarlier(call, other));
  // A killed client says nothing.
  const isStopped =
    call.outcome === 'unknown'
      ? call.hasApi && hasNewer
      : details?.app === 'api' && call.outcome === 'replaced';
  const hasReason = message.includes('A newer command for api')
    ? hasNewer
    : calls.some((other) => other.hasLostServer !== undefined);
  const keepsApi = hasReason && message.includes('api was not rolled back');
  return [
    state,
    state && keepsApi && withApi(state, call),
    state && (isStopped || keepsApi) && { ...state, hasStoppedApi: true },
  ];
}

/** The states that `call` may leave, given its outcome. */
function statesAfter(state, call, calls) {
  const { name, kind, outcome } = call;
  const next = EFFECTS[name](state, call);
  // A first version that does not succeed may stay as a stopped app. If it was published, the app has its settings.
  const isFirst = kind !== undefined && state.good.length === 0;
  const unproven = { intent: 'stop', version: versionIn(call), kind, good: [] };
  const bare = isFirst && { ...state, ...unproven, instances: state.instances ?? 1 };
  const counted = bare && call.hasCount && { ...bare, instances: call.number };
  const stages = STAGES[name]?.(state, call, bare) ?? [];
  // An app that has never run has no earlier values to return to.
  const isKept = isAdjustment(call) && state.good.length === 0 && next;
  const published = isFirst && { ...next, ...unproven, api: state.api };
  // An `apply` says so if a newer command keeps it from taking back its version.
  const isLeft =
    /shop was not rolled back: (A newer command|Someone else|.* by a newer one)/.test(
      call.error?.message,
    ) && calls.some((other) => isDecision(other) && isEarlier(call, other));
  // Its undo is a deployment, so a bad variable that joins it reverts both.
  const isUndoReverted =
    /shop was not rolled back: .* was reverted/.test(call.error?.message) &&
    calls.some((other) => other.name === 'env set bad' && overlaps(other, call));
  // As after any rollback, the version that was taken back is no longer a good one.
  const isKeptGood = ({ version }) => version === state.version || version !== versionIn(call);
  const undone = call.hasBadLast && { ...state, good: state.good.filter(isKeptGood) };
  // Its other apps are rolled back even if this one is not.
  const left = (isLeft || isUndoReverted) && {
    ...next,
    api: state.api,
    hasStoppedApi: state.hasStoppedApi,
  };
  const failed = [state, bare, counted, published, undone, left, isLeft && next].flatMap((one) =>
    withApiLeft(one, call, calls),
  );
  // A slow adjustment can also meet the steps of a later command.
  const others = calls.filter(
    (other) => overlaps(other, call) && (isEarlier(other, call) || isAdjustment(call)),
  );

  if (outcome === 'succeeded') return afterSuccess(state, call, calls);
  if (outcome === 'refused')
    return [
      (!next ||
        MAY_FIND_NOTHING[/^(scale|restart) worker/.test(name) ? 'scale worker' : name]?.(
          state,
          others,
        )) &&
        state,
    ];
  if (outcome === 'unknown') return [...failed, !KINDS[kind]?.isBad && next, ...stages];
  if (outcome === 'failed')
    return [...failed, isKept && { ...next, intent: state.intent, good: [] }];
  // Only a newer command that stops the first version leaves its settings in place.
  const isStopped = calls.some((other) => /stop|apply/.test(other.name) && isEarlier(call, other));
  if (isDeployment(call))
    return isStopped
      ? failed
      : [state, bare, counted, isLeft && next].flatMap((one) => withApiLeft(one, call, calls));
  // `stop` ends the rollout of an adjustment but keeps its values, and a newer decision takes over from `rm` at any step.
  return isAdjustment(call) ? [state, next] : [state, ...stages];
}

/** A command that has given up waiting for its turn has changed as little as a refused one. */
const wasTurnedAway = ({ outcome, error }) =>
  outcome === 'refused' || error?.code === 'MESH_ERR_FABRIC_APP_RUNNING';

/**
 * Commands take effect in the order of their requests, except that an adjustment may overtake one that deploys nothing, and
 * may be overtaken by one that stops nothing.
 */
function mustPrecede(a, b): boolean {
  if (!isEarlier(a, b)) return false;
  if (!overlaps(a, b) && a.outcome !== 'unknown') return true;
  if (wasTurnedAway(a) || wasTurnedAway(b)) return false;
  if ((isRemoval(a) || /^(env|secret)/.test(a.name)) && b.name === 'stop') return false;
  return isAdjustment(a) ? stopsApp(b) && isDecision(b) : isDeployment(a) || !isAdjustment(b);
}

function* endsOf(state, left, calls, precedes) {
  if (left.length === 0) yield state;
  for (const call of left.filter((one) => !left.some((other) => precedes(other, one)))) {
    const rest = left.filter((other) => other !== call);
    for (const next of statesAfter(state, call, calls).filter(Boolean))
      yield* endsOf(next, rest, calls, precedes);
  }
}

/** Lists the fields in which `stored` differs from the model's state. */
function differences(state, stored): string[] {
  const expected = {
    ...state,
    variables: state.variables.toSorted().join(),
    workerVariables: state.workerVariables.toSorted().join(),
    workers:
      (state.intent === 'run' || state.isWorkerAlone) && hasWorker(state) ? state.workers : 0,
  };
  return Object.keys(stored)
    .filter((field) => expected[field] !== stored[field])
    .map((field) => `${field} is ${stored[field]}, not ${expected[field]}`);
}

/**
 * Returns the differences between `stored` and the closest state that the calls permit, or undefined if no order explains their
 * exit codes.
 */
export function compareWithModel({ setUp, hasVolume }, calls, stored): string[] | undefined {
  const start = setUp
    .filter(({ kind }) => !KINDS[kind]?.isBad)
    .reduce((state, command) => EFFECTS[command.name](state, command), { ...EMPTY, hasVolume });
  return endsOf(start, calls, calls, mustPrecede)
    .map((state) => differences(state, stored))
    .toArray()
    .toSorted((a, b) => a.length - b.length)[0];
}
