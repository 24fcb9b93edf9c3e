import { describe, expect, it } from 'vitest';
import { initHint } from '../../../runtime/system/init-process.ts';

describe('initHint', () => {
  it('suggests an init process only when running as pid 1', () => {
    expect(initHint(1)).toMatch(/docker run --init/);
    expect(initHint(2)).toBeNull();
  });
});
