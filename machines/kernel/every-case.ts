/**
 * Lists the members of a union, for a schema or an option: `everyCase<Colour>()('red', 'green')`.
 * The call does not compile if a member is missing.
 */
export const everyCase =
  <Union extends string>() =>
  <const Cases extends readonly Union[]>(
    ...cases: Cases & ([Union] extends [Cases[number]] ? unknown : never)
  ): Cases =>
    cases;
