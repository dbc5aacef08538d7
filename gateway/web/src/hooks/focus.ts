// SPDX-License-Identifier: Apache-2.0

import { useEffect } from "preact/hooks";

/**
 * Keeps the focus in the page if the focused element is removed, such as the button of a deleted row.
 * The focus moves to that element's card, or else to main.
 */
export function useKeptFocus(main: { current: HTMLElement | null }) {
  useEffect(() => {
    const page = main.current;
    if (!page) return;
    let focused: Element | undefined;
    let card: HTMLElement | null = null;
    const remember = ({ target }: FocusEvent) => {
      focused = target as Element;
      card = focused.closest("section.card");
    };
    // It also watches the dialog, whose button may have been removed while it was open.
    const observer = new MutationObserver(() => {
      if (!focused || focused.isConnected || document.activeElement !== document.body) return;
      (card?.isConnected ? card : page).focus({ preventScroll: true });
    });
    page.addEventListener("focusin", remember);
    observer.observe(document.body, { childList: true, subtree: true });
    return () => {
      page.removeEventListener("focusin", remember);
      observer.disconnect();
    };
  }, [main]);
}
