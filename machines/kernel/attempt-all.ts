/** Does `work` for each item in order, even if it fails for some of them. Then rejects with the first failure, if any. */
export async function attemptAll<Item>(
  items: Iterable<Item>,
  work: (item: Item) => unknown,
): Promise<void> {
  const failures: unknown[] = [];
  for (const item of items)
    try {
      await work(item);
    } catch (error) {
      failures.push(error);
    }
  if (failures.length > 0) throw failures[0];
}
