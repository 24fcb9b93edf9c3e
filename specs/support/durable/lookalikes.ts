/** Plain data that looks like each mark of the stored form. */
export const LOOKALIKES = [
  { $type: 'Date', value: 1 },
  { mesh$$path: 'root/a' },
  { xstate$$type: 1, id: 'named' },
  { mesh$$type: 'actor', at: [], id: 'a' },
  { 'mesh$$:text': 'mesh$$path', context: { $type: 'undefined' } },
  { sessionId: 's', send: true, ref: 'main' },
];
