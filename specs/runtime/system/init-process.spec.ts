import { describe, expect, it } from 'vitest';
import { initHint } from '../../../runtime/system/init-process.ts';

describe('initHint', () => {
  it('names an init process to the first process of a container, and nothing to others', () => {
    expect(initHint(1)).toMatch(/docker run --init/);
    expect(initHint(2)).toBeNull();
  });
});
