import { expect, it } from 'vitest';
import { serializeProject } from '../../../runtime/deploy/apps-file.ts';
import {
  escapeVariables,
  parseFinishedProject,
  unescapeProject,
} from '../../../runtime/deploy/project-values.ts';
import { errorWith } from '../../support/thrown-code.ts';

const PLACES = [(env) => ({ env }), (env) => ({ processes: { work: { env } } })];

function read(fields) {
  const text = serializeProject([{ app: 'shop', fields: { source: '.', ...fields } }]);
  const app = unescapeProject(parseFinishedProject(text, '')).get('shop');
  return (app.processes?.work ?? app).env.KEY;
}

const REFERENCES = [
  '${SECRET_KEY}',
  '${key:-a}',
  '$S3_KEY',
  '$key',
  'postgres://app:$DB_PASSWORD@db/app',
  '$${A} a${B}',
  '${MESH_DATA_DIR}/db',
  '${MESH_SERVICE_DB%:*}',
  '${{ secrets.KEY }}',
  '$(cat key)',
];

it.each([...REFERENCES, '<%= ENV["KEY"] %>'])(
  'a project file with the value %s is refused',
  (KEY) => {
    for (const place of PLACES)
      expect(() => read(place({ KEY }))).toThrow(
        errorWith('MESH_ERR_CLI_PROJECT_INVALID', /KEY of shop/),
      );
  },
);

it.each(REFERENCES)('a project file can have %s as text', (KEY) => {
  for (const place of PLACES) expect(read(place(escapeVariables({ KEY })))).toBe(KEY);
});

it.each([
  'Pa$$W0RD',
  '$2b$10$N9.abc',
  '$argon2id$v=19$m=1',
  'costs $5 or $$',
  '$remote_addr $status',
  '/usr/$LIB/libjemalloc.so',
  'http://${MESH_SERVICE_DB}/$MESH_SERVICE_DB/$$MESH_SERVICE_DB/$${MESH_SERVICE_DB}',
])('a project file passes on %s as it is', (KEY) => {
  expect([read({ env: { KEY } }), escapeVariables({ KEY }).KEY]).toEqual([KEY, KEY]);
});
