/** What the rules allow without a report. This list may only shrink. */
const CONCURRENCY = ['change-not-copy', 'newest-wins', 'adjustments-cancel-nothing', 'one-release'];

const ACCEPTED = [
  {
    reason: 'An `apply` that fails removes the apps that it has created, with their history.',
    rules: ['recorded-failures'],
    applies: ({ history }, { call, kind }) =>
      history.start === 'new' && call?.name === 'apply' && !kind.endsWith('cause'),
  },
  {
    reason: 'A first deployment that is cancelled leaves a stopped app, as one that fails does.',
    rules: ['change-not-copy', 'adjustments-cancel-nothing'],
    applies: ({ history, calls }, { kind }) =>
      history.start === 'new' &&
      calls[0].outcome === 'replaced' &&
      /^wrong once|^an adjustment is cancelled/.test(kind),
  },
  {
    reason:
      'An app that has never run keeps the values of a failed adjustment, for lack of others.',
    rules: ['change-not-copy'],
    applies: ({ history, calls }, { kind }) =>
      history.start === 'new' &&
      calls[0].outcome === 'failed' &&
      /^wrong (?:secret|instances)/.test(kind),
  },
  {
    reason: 'An `apply` cannot take back a new app that a newer `apply` has taken over.',
    rules: ['change-not-copy'],
    applies: ({ calls }, { kind }) =>
      kind === 'wrong api' &&
      ['replaced', 'failed'].every((outcome) =>
        calls.some((call) => call.name === 'apply' && call.outcome === outcome),
      ),
  },
  {
    reason: 'An `apply` that cannot roll an app back, as after a restart of the mesh, says so.',
    rules: ['change-not-copy'],
    applies: ({ calls }, { kind }) =>
      kind === 'wrong api' &&
      calls.some(({ error }) => error?.message.includes('api was not rolled back')),
  },
  {
    reason:
      'An `apply` that has waited for a removal replaces the variables that were set meanwhile.',
    rules: ['change-not-copy'],
    applies: ({ calls }, { kind }) => kind === 'wrong variables' && calls[0].name.startsWith('rm'),
  },
  {
    reason: 'A server of 0.5.0 takes no claim for the commands that it accepts.',
    mode: 'mixed',
    rules: CONCURRENCY,
    applies: ({ calls }) => calls.some(({ isOnPrevious }) => isOnPrevious),
  },
  {
    reason: 'A server of 0.5.0 does not record a release command that fails.',
    mode: 'mixed',
    rules: ['recorded-failures'],
    applies: (_, { call, kind }) => call?.isOnPrevious && kind.includes('release command'),
  },
  {
    reason: 'A leader of 0.5.0 watches each process of an app alone.',
    mode: 'mixed',
    rules: ['whole-app'],
    applies: ({ hadPreviousLeader, calls }) =>
      hadPreviousLeader && calls.some(({ kind }) => kind === 'late-worker'),
  },
];

/** Returns the reason for which a finding is accepted, if there is one. */
export const whyAccepted = (played, finding): string | undefined =>
  ACCEPTED.find(
    ({ mode = played.history.mode, rules, applies }) =>
      mode === played.history.mode && rules.includes(finding.rule) && applies(played, finding),
  )?.reason;
