// SPDX-License-Identifier: Apache-2.0

import { SunMoon } from "lucide-preact";

const storageKey = "margay.theme";

export function applyTheme() {
  document.documentElement.style.colorScheme = localStorage.getItem(storageKey) ?? "";
}

/** Switches the theme. Switching to that of the system follows the system again. */
function toggle() {
  const opposite = matchMedia("(prefers-color-scheme: dark)").matches ? "light" : "dark";
  if (localStorage.getItem(storageKey) === opposite) localStorage.removeItem(storageKey);
  else localStorage.setItem(storageKey, opposite);
  applyTheme();
}

export function ThemeButton() {
  return (
    <button
      type="button"
      class="quiet"
      title="Switch theme"
      aria-label="Switch theme"
      onClick={toggle}
    >
      <SunMoon />
    </button>
  );
}
