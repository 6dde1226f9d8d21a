// The entry point. Listeners are on the document, because parts of a page are replaced.

import "./forms.js";
import "./live.js";
import "./upload.js";
import { prepare } from "./page.js";

prepare(document);

document.addEventListener("keydown", (event) => {
  const { target, key } = event;
  const hasModifier = event.ctrlKey || event.metaKey;
  if (key === "Enter" && hasModifier && target instanceof HTMLTextAreaElement) {
    target.form?.requestSubmit();
  } else if (key === "/" && !hasModifier && target instanceof Element && !target.matches("input, select, textarea")) {
    event.preventDefault();
    location.assign("/files");
  } else if (key === "Escape") {
    document.getElementById("messages")?.replaceChildren();
  }
});

document.addEventListener("click", async ({ target }) => {
  if (!(target instanceof HTMLElement) || target.dataset.copy === undefined) return;
  try {
    await navigator.clipboard.writeText(target.dataset.copy);
    target.textContent = "Copied";
  } catch {
    // Browsers offer the clipboard only over HTTPS and on localhost.
    getSelection()?.selectAllChildren(target.closest("section")?.querySelector("code") ?? target);
    target.textContent = "Selected";
  }
  setTimeout(() => target.replaceChildren("Copy"), 1500);
});
