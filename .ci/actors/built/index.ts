export * from '../../../dist/runtime/actors.js';
