// Refreshes a page that has `data-refresh` while it is visible, and reports when the cluster is unavailable.

import { fetchPage, showMessage, update } from "./page.js";

const TIMEOUT_MS = 20_000;

// A refresh that began before a form was changed or sent would show the earlier state again.
let isOutdated = false;
for (const type of ["input", "submit"]) {
  document.addEventListener(type, () => {
    isOutdated = true;
  });
}

function schedule() {
  const seconds = document.getElementById("content")?.dataset.refresh;
  if (!seconds) return;
  setTimeout(async () => {
    if (!document.hidden) await refresh().catch(() => reportOutage("the server cannot be reached"));
    schedule();
  }, Number(seconds) * 1000);
}

async function refresh() {
  isOutdated = document.querySelector("[aria-busy]") !== null;
  const { response, page } = await fetchPage(location.href, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  const showsFailure = document.getElementById("failure") !== null;
  if (response.redirected || (showsFailure && response.ok)) {
    location.reload();
  } else if (response.status >= 500 && !showsFailure) {
    reportOutage(page.querySelector("#failure p")?.textContent ?? response.statusText);
  } else {
    showMessage("outage", null);
    // The start of a long search must not replace its results.
    if (!isOutdated && !page.querySelector("[data-continue]")) update("content", page);
  }
}

/** @param {string} reason */
function reportOutage(reason) {
  showMessage("outage", `This page may be out of date: ${reason}. Retrying…`);
}

schedule();
