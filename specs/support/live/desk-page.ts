/** Uses the page of the example application as a user does. */
import type { Page } from 'playwright-core';

export const PASSWORD = 'a password for specs';

export const press = (page: Page, name: string) =>
  page.getByRole('button', { name, exact: true }).click();

export async function signUp(page: Page, name: string, invite?: string): Promise<void> {
  await press(page, 'New here? Create an account');
  await page.getByLabel('Name').fill(name);
  await page.getByLabel('Password').fill(PASSWORD);
  if (invite) await page.getByLabel('Invite code').fill(invite);
  await press(page, 'Create account');
  await page.locator('.workspace').waitFor();
}

export const untilIdle = (page: Page) =>
  page.locator('footer form[aria-busy=false]').getByText('Send').waitFor();

export async function say(page: Page, text: string): Promise<void> {
  await page.locator('form[aria-busy=false] textarea').fill(text);
  await press(page, 'Send');
  await page.getByRole('log').getByText(text, { exact: true }).waitFor();
}

export async function startRun(page: Page, text: string): Promise<void> {
  await page.getByRole('link', { name: 'New run' }).click();
  await page.locator('.suggestions').waitFor();
  await say(page, text);
}

export async function share(page: Page, guest: string): Promise<void> {
  await press(page, 'Share');
  await page.getByLabel("Guest's name").fill(guest);
  await press(page, 'Add');
  await page.getByText('Remove').waitFor();
  await page.keyboard.press('Escape');
}
