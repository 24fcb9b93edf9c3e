/** Runs before each spec file of an earlier release. */
import * as fc from 'fast-check-4';
import { beforeEach, chai, inject } from 'vitest';
import { RUN_SEED } from '../../support/run-seed.ts';
import { withoutAddedFields } from './added-fields.ts';

fc.configureGlobal({ seed: RUN_SEED });

beforeEach(({ task, skip }) => {
  if (inject('leftOut')[task.file.name].includes(task.fullTestName)) skip();
});

/** A later release may add fields and methods to a result, so these exact comparisons ignore them. */
const COMPARISONS = {
  toEqual: withoutAddedFields,
  toStrictEqual: withoutAddedFields,
  toContainEqual: (items, expected) => Array.from(items, (it) => withoutAddedFields(it, expected)),
};

const { flag } = chai.util;
for (const [name, reduce] of Object.entries(COMPARISONS))
  chai.Assertion.overwriteMethod(
    name,
    (compare) =>
      function (expected) {
        if (!flag(this, 'negate')) flag(this, 'object', reduce(flag(this, 'object'), expected));
        return compare.call(this, expected);
      },
  );
