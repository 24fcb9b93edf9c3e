/** A Stryker plugin that skips mutants of message text, because specs assert codes and values. */

/** The part of a Babel node path that is read here. */
interface Path {
  readonly node: {
    readonly type: string;
    readonly value?: string;
    readonly quasis?: readonly { readonly value: { readonly raw: string } }[];
  };
  readonly parent: { readonly callee?: { readonly name?: string } };
}

function shouldIgnore({ node, parent }: Path): string | undefined {
  if (node.type !== 'StringLiteral' && node.type !== 'TemplateLiteral') return undefined;
  const text = node.value ?? node.quasis?.map(({ value }) => value.raw).join('_') ?? '';
  // The name that is passed to `unbound` appears only in an error message.
  const isProse = /[a-z] [a-z]/i.test(text) || parent.callee?.name?.startsWith('unbound');
  return isProse ? 'Changes only the text of a message.' : undefined;
}

export const strykerPlugins = [{ kind: 'Ignore', name: 'prose', value: { shouldIgnore } }];
