import { describe, expect, it } from 'vitest';
import { parseConnectionUrl } from '../../../../../runtime/library/storage/postgres/url.postgres.ts';

describe('parseConnectionUrl', () => {
  it.each([
    ['postgres://u:p,@w@a/db', ['postgres://u:p,@w@a/db?']],
    ['postgres://u@/db?host=/run/pg', ['postgres://u@/db?host=/run/pg']],
    ['postgres://a:1,[::1]:2/db?x=1', ['postgres://a:1/db?x=1', 'postgres://[::1]:2/db?x=1']],
    ['postgres://a?sslmode=require&sslrootcert=system', ['postgres://a?sslmode=verify-full']],
    ['postgres://a?sslrootcert=system.pem', ['postgres://a?sslrootcert=system.pem']],
  ])('gives one URL for each server of %s', (url, urls) => {
    expect(parseConnectionUrl(url).servers.map((server) => server.url)).toEqual(urls);
  });

  it.each(['postgres://u:hunter2/x@a/db', 'postgres://u:hunter2#x@a/db'])(
    'refuses %s without repeating the password',
    (url) => {
      const message = expect.not.stringContaining('hunter2');
      expect(() => parseConnectionUrl(url)).toThrow(
        expect.objectContaining({ code: 'MESH_ERR_CLUSTER_UNAVAILABLE', message }),
      );
    },
  );
});
