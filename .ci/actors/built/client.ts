export * from '../../../dist/runtime/library/live/client.js';
