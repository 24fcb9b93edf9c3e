import { render } from 'preact';
import { followTheme } from '../parts/theme.ts';
import { WithSession } from '../parts/with-session.tsx';
import { enter } from '../session.ts';
import { FeedPage } from './feed-page.tsx';
import { start } from './live.ts';
// Vite bundles the stylesheets into one file.
import '../style/base.css';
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
