/** The differences that the rules allow without a refusal. This list may only shrink. */
export const ACCEPTED = {
  namedDelay: 'A running timer keeps its due time if the value of its named delay changes.',
  runningInput: 'A running call keeps its input, because it may have been sent with its key.',
  extraField: 'A stored field that the new machine lacks is kept, so that a rollback finds it.',
  refusedWake:
    'A suspended non-keyed actor refuses events, so the count in `wakes` is not compared.',
};
