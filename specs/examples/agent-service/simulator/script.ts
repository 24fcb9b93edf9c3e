/** What the simulated model says. These are fixed rules, not a language model. */

export interface Message {
  role: string;
  content: string;
}

interface Line {
  text: string;
  call?: { name: string; arguments: string };
}

const INTRODUCTION =
  'I am a simulator, not a language model. I can look up and refund made-up orders: try "Refund order 1042". I also fail now and then on purpose, so that you can watch the service recover.';

function weeklyReport(): string {
  const rows = Array.from(
    { length: 40 },
    (_, row) =>
      `Order ${1001 + row} was packed on time and reached its customer in ${2 + (row % 4)} days.`,
  );
  return `This simulated report is long, so you have time to stop it, reload the page or kill the server.\n\n${rows.join('\n')}`;
}

export function nextLine(messages: Message[]): Line {
  const turn = messages.slice(messages.findLastIndex(({ role }) => role === 'user'));
  const prompt = turn[0]?.content ?? '';
  const [lookup, refund] = turn.filter(({ role }) => role === 'tool');

  const order = Number(/\d{1,9}/.exec(prompt)?.[0]);
  if (!order) return { text: /report/i.test(prompt) ? weeklyReport() : INTRODUCTION };
  if (!lookup)
    return {
      text: `I will look up order ${order} first.`,
      call: { name: 'find_order', arguments: JSON.stringify({ order }) },
    };

  const dollars = Number(/\$(\d+)/.exec(lookup.content)?.[1]);
  if (!dollars || !/refund/i.test(prompt))
    return { text: `Here is what I found. ${lookup.content}` };
  if (!refund)
    return {
      text: `The order qualifies for a full refund of $${dollars}. I need your approval to pay it.`,
      call: { name: 'refund_order', arguments: JSON.stringify({ order, dollars }) },
    };

  return { text: `${refund.content} Is there anything else to do for this customer?` };
}
