import { render } from 'preact';
import { followFlows } from './flows/flow-store.ts';
import { connect } from './live.ts';
import { CrashDialog } from './parts/crash.tsx';
import { Page } from './parts/page.tsx';
import { followTheme } from './parts/theme.ts';
import { WithSession } from './parts/with-session.tsx';
import { enter } from './session.ts';
import { StepperPage } from './stepper/stepper-page.tsx';
import { followSource } from './stepper/stepper-store.ts';
// Vite bundles the stylesheets into one file.
import './style/base.css';
import './style/frame.css';
import './style/actors.css';
import './style/chart.css';
import './style/log.css';
import './style/flows.css';
import './style/pages.css';
import '../../../dashboard/ui/style/posts.css';
import '../../../dashboard/ui/style/apps.css';
import '../../../dashboard/ui/style/team.css';
import './style/stepper.css';

const isStepper = document.querySelector('meta[name=mesh-stepper]') !== null;
followTheme();
const container = document.getElementById('page');
if (container)
  render(
    <WithSession command={isStepper ? 'mesh inspect open FILE' : 'mesh inspect'}>
      {isStepper ? <StepperPage /> : <Page />}
      <CrashDialog />
    </WithSession>,
    container,
  );
if (!isStepper) followFlows();
void enter().then(isStepper ? followSource : connect);
