import { render } from 'preact';
import { followFlows } from './flows/flow-store.ts';
import { connect } from './live.ts';
import { CrashDialog } from './parts/crash.tsx';
import { Page } from './parts/page.tsx';
import { followTheme } from './parts/theme.ts';
import { WithSession } from './parts/with-session.tsx';
import { enter, login, type Login } from './session.ts';
import { StepperPage } from './stepper/stepper-page.tsx';
import { followSource } from './stepper/stepper-store.ts';
import { ui, readRoute } from './store.ts';
import type { UiDefinition } from './ui.types.ts';
// Vite bundles the stylesheets into one file.
import './style/base.css';
import './style/frame.css';
import './style/actors.css';
import './style/chart.css';
import './style/log.css';
import './style/flows.css';
import './style/pages.css';
import './style/overrides.css';
import './style/stepper.css';

/** Renders the UI and connects it. If the server steps through a machine, that page replaces all others. */
export function startUi(definition: UiDefinition, loginMethod?: Login): void {
  ui.value = definition;
  login.value = loginMethod;
  readRoute();
  followTheme();

  const isStepper = document.querySelector('meta[name=mesh-stepper]') !== null;
  const container = document.getElementById('page');
  if (container)
    render(
      <WithSession
        command={isStepper ? 'mesh inspect open FILE' : definition.linkCommand}
        isScript={!isStepper && definition.isLinkFromScript === true}
      >
        {isStepper ? <StepperPage /> : <Page />}
        <CrashDialog />
      </WithSession>,
      container,
    );

  if (!isStepper) followFlows();
  void enter().then(isStepper ? followSource : connect);
}
