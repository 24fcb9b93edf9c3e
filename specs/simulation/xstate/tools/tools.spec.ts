/** @module-tag slow */
import { describe, expect, it } from 'vitest';
import { checkTools, violationsText } from './check.ts';

describe('the test tools', () => {
  // In seed 21, the only real path to the failure has a delayed event.
  it.each([1, 21])('agree with createActor: seed %i', (seed) => {
    expect(violationsText(checkTools(seed))).toEqual([]);
  });
});
