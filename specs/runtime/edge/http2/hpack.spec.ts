import { describe, expect, it } from 'vitest';
import { FieldDecoder, FieldEncoder } from '../../../../runtime/edge/http2/hpack.ts';

function decoded(decoder: FieldDecoder, hex: string): string[] | undefined {
  const bytes = Buffer.from(hex.replaceAll(' ', ''), 'hex');
  return decoder.decode(bytes, 0, bytes.length)?.map(({ name, value }) => `${name}: ${value}`);
}

const first = [':method: GET', ':scheme: http', ':path: /', ':authority: www.example.com'];
const second = [...first, 'cache-control: no-cache'];
const third = [
  ':method: GET',
  ':scheme: https',
  ':path: /index.html',
  ':authority: www.example.com',
  'custom-key: custom-value',
];
const PRIVATE = 'cache-control: private';
const AT_21 = 'date: Mon, 21 Oct 2013 20:13:21 GMT';
const AT_22 = 'date: Mon, 21 Oct 2013 20:13:22 GMT';
const LOCATION = 'location: https://www.example.com';
const COOKIE = 'set-cookie: foo=ASDJKHQKBZXOQWEOPIUAXQWEOIU; max-age=3600; version=1';

/** RFC 7541 appendix C: lists that follow one another on one connection. */
const EXAMPLES: Record<string, readonly (readonly [string, readonly string[]])[]> = {
  'C.3, requests': [
    ['828684410f7777772e6578616d706c652e636f6d', first],
    ['828684be58086e6f2d6361636865', second],
    ['828785bf400a637573746f6d2d6b65790c637573746f6d2d76616c7565', third],
  ],
  'C.4, requests with Huffman codes': [
    ['828684418cf1e3c2e5f23a6ba0ab90f4ff', first],
    ['828684be5886a8eb10649cbf', second],
    ['828785bf408825a849e95ba97d7f8925a849e95bb8e8b4bf', third],
  ],
  'C.6, responses with Huffman codes and a table of 256 bytes': [
    [
      '3fe101 4882640258 85aec3771a4b6196d07abe941054d444a8200595040b8166e082a62d1bff6e919d29ad171863c78f0b97c8e9ae82ae43d3',
      [':status: 302', PRIVATE, AT_21, LOCATION],
    ],
    ['4883640effc1c0bf', [':status: 307', PRIVATE, AT_21, LOCATION]],
    [
      '88c16196d07abe941054d444a8200595040b8166e084a62d1bffc05a839bd9ab77ad94e7821dd7f2e6c7b335dfdfcd5b3960d5af27087f3672c1ab270fb5291f9587316065c003ed4ee5b1063d5007',
      [':status: 200', PRIVATE, AT_22, LOCATION, 'content-encoding: gzip', COOKIE],
    ],
  ],
};

describe('FieldDecoder', () => {
  for (const [name, lists] of Object.entries(EXAMPLES))
    it(`reads the examples of RFC 7541 ${name}`, () => {
      const decoder = new FieldDecoder(Infinity);
      for (const [hex, fields] of lists) expect(decoded(decoder, hex)).toEqual(fields);
    });

  it('rejects malformed header blocks', () => {
    const bad = {
      'an index of 0': '80',
      'an index behind the tables': 'be',
      'a number without an end': 'ffffffffffffffff',
      'a text that breaks off': '0001610562',
      'a name without a value': '000161',
      'a table over its limit': '3fe21f',
      'a new size behind a field': '823fe101',
      'the end among Huffman codes': '00016184ffffffff',
      'padding of 8 bits': '00016182 1fff',
      'padding of zeros': '0001618118',
    };
    for (const [about, hex] of Object.entries(bad))
      expect([about, decoded(new FieldDecoder(Infinity), hex)]).toEqual([about, undefined]);
  });

  it('truncates a header list at its limit, but still updates its dynamic table', () => {
    const decoder = new FieldDecoder(1_000);
    const long = `40016b7f8107${'78'.repeat(1_024)}`;
    expect(decoded(decoder, long)).toHaveLength(1);
    expect(decoded(decoder, 'be'.repeat(10_000))).toHaveLength(1);
  });
});

describe('FieldEncoder', () => {
  it('produces blocks that decode correctly, even after the table is resized', () => {
    const [encoder, decoder] = [new FieldEncoder(), new FieldDecoder(Infinity)];
    for (let count = 0; count < 2_000; count++) {
      if (count === 1_500) encoder.resize(100);
      const lines = [
        `Content-Type: text/${count % 7}`,
        `X-Some: ${'é'.repeat(count % 300)}`,
        `Vary: ${count % 3}`,
        `Set-Cookie: ${count}`,
      ];
      let block = encoder.start() + encoder.status(String(200 + (count % 300)));
      for (const line of lines) {
        const [name = '', value = ''] = line.split(': ');
        block += encoder.known(line) || encoder.field(name.toLowerCase(), value, line);
      }
      const hex = Buffer.from(block, 'latin1').toString('hex');
      expect(decoded(decoder, hex)).toEqual([
        `:status: ${200 + (count % 300)}`,
        ...lines.map((line) => line.replace(/^[^:]+/, (name) => name.toLowerCase())),
      ]);
    }
  });
});
