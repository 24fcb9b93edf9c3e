/** The theme follows the system setting until the user picks one. */
const STORAGE_KEY = 'mesh-theme';

/** Applies the theme, and updates it when the system setting changes. */
export function followTheme(): void {
  const dark = matchMedia('(prefers-color-scheme: dark)');
  const show = (): void => {
    const chosen = localStorage.getItem(STORAGE_KEY);
    document.documentElement.dataset['theme'] = chosen ?? (dark.matches ? 'dark' : 'light');
  };
  dark.addEventListener('change', show);
  show();
}

export function switchTheme(): void {
  const { dataset } = document.documentElement;
  dataset['theme'] = dataset['theme'] === 'dark' ? 'light' : 'dark';
  localStorage.setItem(STORAGE_KEY, dataset['theme']);
}
