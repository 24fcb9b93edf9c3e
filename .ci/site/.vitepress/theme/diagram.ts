// Draws a Mermaid diagram in the reader's colour scheme. Only pages that have a diagram load Mermaid.
import { useData } from 'vitepress';
import { defineComponent, h, onMounted, ref, watch } from 'vue';

declare const mermaid: {
  initialize(options: object): void;
  render(id: string, source: string): Promise<{ svg: string }>;
};

let loaded: Promise<unknown> | undefined;
let drawings = 0;

async function draw(source: string, isDark: boolean): Promise<string> {
  loaded ??= new Promise((onload, onerror) => {
    document.head.append(
      Object.assign(document.createElement('script'), { src: '/mermaid.js', onload, onerror }),
    );
  });
  await loaded;

  mermaid.initialize({
    startOnLoad: false,
    theme: isDark ? 'dark' : 'neutral',
    sequence: { wrap: true, width: 110, actorMargin: 20, diagramMarginX: 25 },
  });
  const { svg } = await mermaid.render(`diagram-${drawings++}`, source);
  // On a phone, a wide diagram scrolls instead of shrinking until it is illegible.
  return svg.replace(/max-width: ([\d.]+px);/, '$& min-width: calc($1 * 0.65);');
}

/** Shows the diagram's source until it is drawn. */
export const Diagram = defineComponent(
  (props: { source: string }) => {
    const { isDark } = useData();
    const svg = ref('');
    const redraw = async () => void (svg.value = await draw(props.source, isDark.value));
    onMounted(redraw);
    watch(isDark, redraw);

    return () =>
      svg.value
        ? h('div', { class: 'diagram', innerHTML: svg.value })
        : h('pre', { class: 'diagram' }, props.source);
  },
  { props: ['source'] },
);
