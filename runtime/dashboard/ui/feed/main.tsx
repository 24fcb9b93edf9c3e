import { render } from 'preact';
import { followTheme } from '../../../library/inspector/ui/parts/theme.ts';
import { WithSession } from '../../../library/inspector/ui/parts/with-session.tsx';
import { enter } from '../../../library/inspector/ui/session.ts';
import { FeedPage } from './feed-page.tsx';
import { start } from './live.ts';
// Vite bundles the stylesheets into one file.
import '../../../library/inspector/ui/style/base.css';
import '../style/posts.css';
import './feed.css';

followTheme();
const container = document.getElementById('page');
if (container)
  render(
    <WithSession command="mesh msg feed">
      <FeedPage />
    </WithSession>,
    container,
  );
void enter().then(start);
