/** What the rules allow while a server of the previous release is in the mesh. This list may only shrink. */
const CONCURRENCY = ['change-not-copy', 'newest-wins', 'adjustments-cancel-nothing', 'one-release'];

export const ACCEPTED = [
  {
    reason: 'A server of 0.5.0 takes no claim for the commands that it accepts.',
    rules: CONCURRENCY,
    applies: ({ calls }) => calls.some(({ isOnPrevious }) => isOnPrevious),
  },
  {
    reason: 'A server of 0.5.0 does not record a release command that fails.',
    rules: ['recorded-failures'],
    applies: (_, { call, kind }) => call?.isOnPrevious && kind.includes('release command'),
  },
  {
    reason: 'A leader of 0.5.0 watches each process of an app alone.',
    rules: ['whole-app'],
    applies: ({ hadPreviousLeader, calls }) =>
      hadPreviousLeader && calls.some(({ kind }) => kind === 'late-worker'),
  },
];
