/** Sends many rows in one statement, as one parameter per column. */

const NUMBERS = {
  int: { oid: 23, bytes: 4 },
  bigint: { oid: 20, bytes: 8 },
  float8: { oid: 701, bytes: 8 },
} as const;
type NumberType = keyof typeof NUMBERS;

/** Encodes an array in PostgreSQL's binary format, so that neither side converts numbers to text. */
export function binaryArray(
  type: NumberType,
  numbers: readonly (number | null | undefined)[],
): Buffer {
  const { oid, bytes } = NUMBERS[type];
  const buffer = Buffer.allocUnsafe(20 + numbers.length * (4 + bytes));
  const view = new DataView(buffer.buffer, buffer.byteOffset, buffer.length);
  // The header has the dimensions, a flag for nulls, the element type, the length and the first index.
  [1, 1, oid, numbers.length, 1].forEach((word, at) => view.setInt32(4 * at, word));
  let at = 20;
  // An iterator would allocate an object for each number.
  for (let index = 0; index < numbers.length; index++) {
    const number = numbers[index];
    const isNull = typeof number !== 'number';
    view.setInt32(at, isNull ? -1 : bytes);
    at += 4;
    if (isNull) continue;
    if (type === 'float8') view.setFloat64(at, number);
    else {
      if (type === 'bigint') view.setInt32(at, Math.floor(number / 2 ** 32));
      view.setInt32(at + bytes - 4, number);
    }
    at += bytes;
  }
  return buffer.subarray(0, at);
}

type Types<Row> = { readonly [Column in keyof Row]?: 'text' | NumberType };

/** Like `tableOf` without `n`. Plain parameters spare the server from splitting and copying a long text. */
export function rowOf<Row>(values: unknown[], row: Row, types: Types<Row>): string {
  const columns = Object.entries<string | undefined>(types).map(
    ([name, type]) => `$${values.push(row[name as keyof Row])}::${type} AS ${name}`,
  );
  return `(SELECT ${columns.join(', ')}) AS r`;
}

/**
 * Returns SQL for the rows as a table `r`, numbered by `n`, and adds one parameter per column. A text
 * column is sent as one string with a control character as separator, which is much cheaper than
 * escaping each value for an array.
 */
export function tableOf<Row>(values: unknown[], rows: readonly Row[], types: Types<Row>): string {
  const columns = (Object.entries(types) as [keyof Row, 'text' | NumberType][]).map(
    ([name, type]) => {
      if (type !== 'text')
        return `$${values.push(
          binaryArray(
            type,
            rows.map((row) => row[name] as number),
          ),
        )}::${type}[]`;
      const cells = rows.map((row) => row[name] ?? '\u0002');
      return `string_to_array($${values.push(cells.join('\u0001'))}, chr(1), chr(2))`;
    },
  );
  return `unnest(${columns.join(', ')}) WITH ORDINALITY AS r (${Object.keys(types).join(', ')}, n)`;
}
