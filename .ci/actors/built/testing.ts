export * from '../../../dist/runtime/library/testing/index.js';
