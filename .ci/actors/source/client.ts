export * from '../../../runtime/library/live/client.ts';
