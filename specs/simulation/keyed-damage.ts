/**
 * Ways to damage the rows of keyed actors, as a bad disk, a faulty script or a manual edit might. Each
 * value fits its column's type in PostgreSQL too. Where a row belongs to an actor, it is the victim's.
 */
const quoted = (text) => `'${text.replaceAll("'", "''")}'`;

/** Replaces one value, at any depth, with a value of another shape. The result has no checksum. */
function reshaped(text, pick) {
  const root = { value: JSON.parse(text) };
  const places = [];
  (function visit(parent) {
    for (const [key, child] of Object.entries(parent)) {
      places.push([parent, key]);
      if (typeof child === 'object' && child) visit(child);
    }
  })(root);
  const [parent, key] = pick(...places);
  parent[key] = pick(undefined, null, -1, 'x', [], [null], {}, { x: null });
  return JSON.stringify(root.value) ?? '';
}

/** Parsing drops the checksum, so the record looks like one from an earlier release. */
const withoutChecksum = (text) => JSON.stringify(JSON.parse(text));

const NONSENSE = ['', '{', 'null', '7', '"x"', '[]', '{}', '{"type":7}', '{"type":"x"}'];

/**
 * For each table, a function that returns one damaging statement. `record` is the victim's intact
 * record, and `receipt()` returns a mark that must not vanish.
 */
export const DAMAGE = {
  record({ pick, path, record }) {
    const damaged = pick(
      () => record.slice(0, record.length >> 1),
      () => pick(...NONSENSE),
      () => record.replace('intact', 'broken'),
      () => withoutChecksum(record).replace('"payment":{"snapshot"', '"payment":{"snapshoT"'),
      () => reshaped(record, pick),
      () => reshaped(record, pick),
    )();
    return `UPDATE mesh_actor SET record = ${quoted(damaged)} WHERE path = '${path}'`;
  },
  actor: ({ pick, path }) =>
    pick(
      `UPDATE mesh_actor SET ${pick('rev = 0', 'rev = -5', 'rev = rev | (1 << 60)', 'rev = rev + 7', 'wake_at = -1', 'wake_at = 1e300', 'slot = 7', 'record = NULL, wake_at = 0')} WHERE path = '${path}'`,
      `INSERT OR REPLACE INTO mesh_actor VALUES ('${pick('', 'gone/1', `${path}/x`)}', 1024, 1, 0, NULL, '{}')`,
    ),
  mail({ pick, path, slot, receipt }) {
    const mark = receipt();
    const [to, event] = pick(
      [path, `{"type":"keep","mark":"${mark}"`],
      [path, `["${mark}"]`],
      [path, `{"type":7,"mark":"${mark}"}`],
      [path, `{"type":"keep","mark":"${mark}","x":{"$type":"nonsense"}}`],
      [path, `{"type":"keep","mark":"${mark}","replyTo":${pick('7', '{}', '"shop//@x"')}}`],
      [pick('', 'gone/1', 'shop/order', `${path}/x`), `{"type":"keep","mark":"${mark}"}`],
    );
    return `INSERT INTO mesh_mail VALUES (NULL, ${slot}, '${to}', 0, ${quoted(event)}),
      (NULL, ${slot}, '${path}', 0, ${quoted(pick(...NONSENSE))})`;
  },
  reply: ({ pick, inbox }) =>
    `INSERT INTO mesh_mail VALUES (NULL, 0, 'shop//@${inbox}//${pick('', 'x', 'x-refused')}', 9e15, ${quoted(pick(...NONSENSE))})`,
  node: ({ pick }) =>
    pick(
      `UPDATE mesh_node SET ${pick('inbox = -1', 'awake = -1', 'lease_until = 0')}`,
      `INSERT INTO mesh_node (name, lease_until, versions)
        VALUES ('', 0, '${pick('null', '7', '[]', '{"shop/order":null}', '{"shop/order":{}}')}')`,
    ),
  slot: ({ pick, slot }) =>
    pick(
      `UPDATE mesh_slot SET ${pick('owner = -1', 'owner = 999999', "version = 'x'")} WHERE slot = ${slot}`,
      `DELETE FROM mesh_slot WHERE slot = ${slot}`,
      `INSERT OR REPLACE INTO mesh_slot VALUES (${pick(-1, 999_999)}, 1, '')`,
    ),
  supervisor: ({ pick }) =>
    `INSERT OR IGNORE INTO mesh_supervisor VALUES (${pick("-1, ''", "9, 'shop'")})`,
  sender: () => 'INSERT OR REPLACE INTO mesh_sender VALUES (-1, -1, 0)',
  id: ({ path }) =>
    `UPDATE mesh_id SET id = '{' || id, sender = -1, batch = -1, at = 0 WHERE path = '${path}'`,
  dead_letter: ({ pick, path }) =>
    `INSERT INTO mesh_dead_letter VALUES (NULL, '${pick(path, '')}', ${quoted(pick(...NONSENSE))}, '', 9e15)`,
  quarantine: ({ pick, path }) =>
    `INSERT INTO mesh_quarantine VALUES (NULL, '${pick(path, '')}', ${pick('NULL', "'{'")}, '', 0)`,
  hold: ({ pick, path, slot }) =>
    `INSERT OR REPLACE INTO mesh_hold VALUES ('${pick(path, '')}', ${pick(slot, -1)}, '', '', 0)`,
  survey: ({ pick, slot }) => `INSERT OR REPLACE INTO mesh_survey VALUES (${pick(slot, -1)}, '{')`,
  state: ({ pick, path }) =>
    `INSERT OR REPLACE INTO mesh_state VALUES ('${pick(path, '')}', '${pick('', '"\\')}', ${pick(-1, 1e300)}, NULL)`,
  older: ({ pick }) =>
    `INSERT OR REPLACE INTO mesh_older_state SELECT path, since, ${quoted(pick(...NONSENSE))} FROM mesh_state`,
  failure: ({ pick, path, slot }) =>
    `INSERT OR REPLACE INTO mesh_failure VALUES ('${pick(path, '')}', ${pick(slot, -1)}, '', 0)`,
  indexed: ({ pick, slot }) => `INSERT OR REPLACE INTO mesh_indexed VALUES (${pick(slot, -1)}, -1)`,
  command({ pick, path, slot }) {
    const [to, command] = pick(
      [path, pick(...NONSENSE)],
      [path, '{"type":"repair","rev":null,"snapshot":7}'],
      [path, '{"type":"retry","state":7}'],
      [pick('', 'gone/1'), '{"type":"retry"}'],
    );
    return `INSERT INTO mesh_command VALUES (NULL, ${slot}, '${to}', ${quoted(command)}, NULL, 0)`;
  },
  attempt: ({ pick, path, slot }) =>
    `INSERT OR REPLACE INTO mesh_attempt VALUES ('${pick(path, '')}', ${pick(slot, -1)}, ${pick(-3, 0, 2 ** 31 - 1)})`,
};
