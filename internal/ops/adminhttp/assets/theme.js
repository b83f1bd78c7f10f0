// Applies the light or dark theme before the first paint. The theme follows the system's setting
// unless the toggle has overridden it.
'use strict';
{
  const key = 'holdfast-theme';
  const system = matchMedia('(prefers-color-scheme: dark)');
  const systemTheme = () => (system.matches ? 'dark' : 'light');
  let override = null;
  try {
    override = localStorage.getItem(key);
  } catch {
    // Storage is disabled, so an override lasts only until the page is reloaded.
  }

  const apply = () => {
    document.documentElement.dataset.theme = override ?? systemTheme();
    dispatchEvent(new Event('themechange'));
  };

  const toggle = () => {
    const next = document.documentElement.dataset.theme === 'dark' ? 'light' : 'dark';
    override = next === systemTheme() ? null : next;
    apply();
    try {
      if (override) localStorage.setItem(key, override);
      else localStorage.removeItem(key);
    } catch {
      // See above.
    }
  };

  apply();
  system.addEventListener('change', apply);
  addEventListener('DOMContentLoaded', () => {
    document.getElementById('theme').addEventListener('click', toggle);
  });
}
