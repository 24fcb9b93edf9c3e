import { describe, expect, it } from 'vitest';
import {
  secretMask,
  withoutPasswords,
  withoutSecretParameters,
  withoutValues,
} from '../../../machines/kernel/secrets.ts';

describe('secretMask', () => {
  it.each([
    ['each occurrence', ['hunter2hunter'], 'hunter2hunter, hunter2hunter', '(secret), (secret)'],
    ['the longer of two values', ['abcdefgh', 'abcdefghijk'], 'abcdefghijk', '(secret)'],
    ['a line of a key', ['-----\r\nMIIEvQIBADAN\r\n-----'], ' MIIEvQIBADAN', ' (secret)'],
    ['a value in JSON', ['pass"word\\1'], '{"a":"pass\\"word\\\\1"}', '{"a":"(secret)"}'],
    ['a value in a query', ['a+b/c=d&e'], '/?k=a%2Bb%2Fc%3Dd%26e', '/?k=(secret)'],
    ["a URL's password", ['redis://:p%40ss+word@db'], 'AUTH p@ss+word', 'AUTH (secret)'],
    [
      'a value around an address',
      ['app:hunter2@tcp($MESH_SERVICE_DB)/a'],
      'app:hunter2@tcp(127.0.0.1:1)/a',
      '(secret)127.0.0.1:1)/a',
    ],
    ['no scheme before an address', ['https://{address:api}'], 'https://a', 'https://a'],
    ['a value in single quotes', ['pass"word\\1'], `'pass"word\\\\1'`, "'(secret)'"],
    ['no short value', ['1234567'], 'id 1234567', 'id 1234567'],
    ['no common setting', ['production'], 'in production', 'in production'],
    ['no start of a value in a whole line', ['abcdefghijk'], 'abcdef', 'abcdef'],
  ])('hides %s', (_name, values, line, masked) => {
    expect(secretMask(values, { truncatedAt: 100 })(line)).toBe(masked);
  });

  it('hides the start of a value at the end of a truncated line', () => {
    expect(secretMask(['abcdefghijk'], { truncatedAt: 12 })('abcd, abcdef')).toBe('abcd, (secret)');
  });
});

describe('withoutPasswords', () => {
  it.each([
    ['postgres://shop:pw@db/shop', 'postgres://shop:(secret)@db/shop'],
    [
      'http://t@h?passwd=a&apikey=b&accesskey=c',
      'http://(secret)@h?passwd=(secret)&apikey=(secret)&accesskey=(secret)',
    ],
    ['redis://:pw@cache', 'redis://:(secret)@cache'],
    ['amqp://u:p@ss:w#rd?@host:5672/', 'amqp://u:(secret)@host:5672/'],
    ['https://ghp_token@github.com/a/b', 'https://(secret)@github.com/a/b'],
    [
      '--db=mysql://a:b@c --cache=redis://:d@e',
      '--db=mysql://a:(secret)@c --cache=redis://:(secret)@e',
    ],
    [
      'jdbc:postgresql://db/shop?user=a&password=pw&ssl=true',
      'jdbc:postgresql://db/shop?user=a&password=(secret)&ssl=true',
    ],
    ['{"url":"https://h/hook?access_token=pw"}', '{"url":"https://h/hook?access_token=(secret)"}'],
  ])('redacts the passwords in %s', (text, replaced) => {
    expect(withoutPasswords(text)).toBe(replaced);
  });

  it.each([
    'postgres://shop@db/shop',
    'ssh://git@host/repo',
    'http://localhost:4873/@scope/package',
    'http://127.0.0.1:8080/a:b?mail=me@example.org&page=2',
    'me@example.org says a:b@c',
  ])('leaves %s unchanged', (text) => {
    expect(withoutPasswords(text)).toBe(text);
  });

  it('takes linear time', () => {
    for (const part of ['://', 'http://a', '?password', '&token', '://a:'])
      expect(withoutPasswords(`://${part.repeat(200_000)}`).length).toBeGreaterThan(0);
  });
});

describe('withoutValues', () => {
  it('keeps names and numbers', () => {
    expect(withoutValues({ A: 'b' })).toEqual({ A: '(secret)' });
    expect(withoutValues(['a', 'b'])).toEqual(['(secret)', '(secret)']);
  });
});

describe('withoutSecretParameters', () => {
  it('redacts the secrets in a request target', () => {
    expect(withoutSecretParameters('/a?page=2&api_key=k')).toBe('/a?page=2&api_key=(secret)');
  });
});
