import { describe, expect, it } from 'vitest';
import { parseEnvFile } from '../../../runtime/deploy/env-file.ts';
import { errorWith, thrownBy } from '../../support/thrown-code.ts';

const { raw } = String;
const ABOVE = 'USER=shop\nEMPTY=\n';
const read = (lines: string) => parseEnvFile(ABOVE + lines, '.env');

describe('parseEnvFile', () => {
  it.each([
    ['A=hunter#2', 'hunter#2'],
    ['A=#fff', '#fff'],
    ['A=one two # why', 'one two'],
    ['A= # why', ''],
    ['  export A = b\u00A0 ', 'b'],
    ['A: http://b:1', 'http://b:1'],
    ['A=b==', 'b=='],
    ['A={"b": "c"}', '{"b": "c"}'],
    [raw`A=C:\new\b`, raw`C:\new\b`],
    [raw`A="{\"b\":\"c\"}" # why`, '{"b":"c"}'],
    [raw`A=" b # c\n\\n\d "`, ' b # c\n\\n\\d '],
    ['A="b \n# c\nd"\nB=1', 'b \n# c\nd'],
    [raw`A='$USER\n"'`, raw`$USER\n"`],
    [raw`A='Let\'s go'`, "Let's go"],
    [raw`A='it'\''s'`, "it's"],
    [raw`A='C:\'`, 'C:\\'],
    ['A=`b\'"$USER`', 'b\'"$USER'],
    ['A=-----BEGIN X-----\nQQ==\n-----END X-----\nB=1', '-----BEGIN X-----\nQQ==\n-----END X-----'],
    ['A=db://${USER}:$USER@b', 'db://shop:shop@b'],
    ['A="${EMPTY:-b} ${EMPTY-c} ${NONE:-${USER}} ${USER:+d}${NONE+e} ${USER:?}"', 'b  shop d shop'],
    [raw`A=\$USER costs 5$`, '$USER costs 5$'],
    ["B='$USER'\nA=$B", '$USER'],
  ])('parses %j without a warning', (lines, value) => {
    expect(read(lines)).toMatchObject({ variables: { A: value }, notes: [] });
  });

  it.each([
    ['A=pa$hush', 'pa$hush', 'A has a $ that does not refer to'],
    ['A=pa$$hush', 'pa$$hush', 'A has $$'],
    ['A=$(hush)', '$(hush)', 'A has $('],
    ['A=${NONE}hush', '${NONE}hush', 'A refers to NONE'],
    ['A=${USER/hush/b}', '${USER/hush/b}', 'A has an unsupported ${…}'],
    ['A=b B=hush', 'b B=hush', 'A has another NAME='],
    ['A=b #hush', 'b', 'A ends before " #"'],
    ['A={\n"hush": 1', '{', 'A ends at the end of the line'],
    ['A=“hush”', '“hush”', 'A has curly quotes'],
    [raw`A="C:\temp\hush"`, 'C:\temp\\hush', 'Put paths in single quotes'],
    ['A="hush\nDB_PORT=1"', 'hush\nDB_PORT=1', 'closing " may be missing'],
    ['A=hush\nA=b', 'b', 'line 4: A is set again'],
    ['A', undefined, 'line 3 is skipped: A has no value'],
    ['hush', undefined, 'line 3 is skipped'],
    ['set A=hush', undefined, 'not of the form A=VALUE'],
    ['A-B=hush', undefined, 'A-B is skipped'],
  ])('warns about %j without printing the value', (lines, value, warning) => {
    const { variables, notes } = read(lines);
    expect(variables['A']).toBe(value);
    expect(notes.join('\n')).toContain(warning);
    expect(notes.join('\n')).not.toContain('hush');
  });

  it.each([
    ['A="hush', 'line 3: A has no closing "'],
    ['A="hush\nB="c"', 'line 3: A has no closing "'],
    ['A="{"hush":1}"', 'A has text after its closing "'],
    ['A=${NONE:?hush}', 'A needs NONE'],
    [`A=hush\n${'A=$A$A\n'.repeat(40)}`, 'A is too long'],
  ])('refuses an ambiguous or invalid value (case %#)', (lines, warning) => {
    const error = thrownBy(() => read(lines));
    expect(error).toEqual(errorWith('MESH_ERR_CLI_INPUT', warning));
    expect(JSON.stringify(error)).not.toContain('hush');
  });
});
