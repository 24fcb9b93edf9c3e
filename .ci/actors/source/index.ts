export * from '../../../runtime/actors.ts';
