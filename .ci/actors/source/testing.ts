export * from '../../../runtime/library/testing/index.ts';
