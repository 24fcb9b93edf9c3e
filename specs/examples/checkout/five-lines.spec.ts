import { modelTests } from 'mycelium-actors/testing';
import { it } from 'vitest';
import { checkoutMachine } from './checkout.machine.ts';

const { cases } = modelTests(checkoutMachine, { durable: true });
for (const { name, run } of cases) it(name, run);
