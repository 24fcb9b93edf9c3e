/** The entry of the UI in `mycelium-actors`. */
import { INSPECTOR_PAGES } from './pages.tsx';
import { startUi } from './start-ui.tsx';

startUi({
  pages: INSPECTOR_PAGES,
  linkCommand: 'console.log(tree.inspector.invite())',
  isLinkFromScript: true,
});
