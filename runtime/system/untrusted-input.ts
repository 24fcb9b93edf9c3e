/** Helpers for what a client sends to one of our servers before it is authenticated. */
import { timingSafeEqual } from 'node:crypto';
import type { IncomingMessage } from 'node:http';

/** Parses a request target. Returns null for one such as `//`, which Node's HTTP parser accepts. */
export const requestUrl = ({ url = '/' }: Pick<IncomingMessage, 'url'>): URL | null =>
  URL.parse(url, 'http://server');

/** Compares in constant time, so that response times do not reveal the secret. */
export function isSameSecret(given: unknown, secret: string): boolean {
  if (typeof given !== 'string') return false;
  const [left, right] = [Buffer.from(given), Buffer.from(secret)];
  return left.length === right.length && timingSafeEqual(left, right);
}
