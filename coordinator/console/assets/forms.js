// Sends forms without leaving the page, so that an error loses no input. A form with `data-instant` updates its results while
// the user types; the attribute's value is their id, by default `result`.

import { fetchPage, showMessage, update } from "./page.js";

const TYPING_PAUSE_MS = 250;
const RETRY_MS = 2000;
let search = new AbortController();

/** @param {HTMLFormElement} form */
function fieldsOf(form) {
  const fields = new URLSearchParams(
    [...new FormData(form)].flatMap(([name, value]) => (value ? [[name, String(value)]] : [])),
  );
  for (const { type, name, value } of form.querySelectorAll("input")) {
    if (type === "datetime-local" && value) fields.set(name, new Date(value).toISOString().slice(0, 16));
  }
  return fields;
}

/** @param {HTMLFormElement} form */
async function post(form) {
  const { response, page } = await fetchPage(form.action, { method: "POST", body: fieldsOf(form) });
  if (response.redirected && response.url !== location.href.split("#")[0]) {
    location.assign(response.url);
    // The form stays busy until the next page appears.
    await new Promise((resolve) => addEventListener("pagehide", resolve));
    return;
  }
  showMessage("messages", page.getElementById("failure"));
  update(response.redirected ? "content" : "result", page);
  const editor = form.querySelector("textarea");
  if (editor) selectError(editor);
}

/** @param {HTMLTextAreaElement} editor */
function selectError(editor) {
  document.querySelector("#result [role=alert]")?.scrollIntoView({ block: "nearest" });
  const mark = document.querySelector("mark[data-line]");
  if (!(mark instanceof HTMLElement)) return;
  const lines = editor.value.split("\n").slice(0, Number(mark.dataset.line));
  // The server counts characters, and the editor UTF-16 units.
  const before = [...(lines.pop() ?? "")].slice(0, Number(mark.dataset.column) - 1).join("");
  const start = [...lines, before].join("\n").length;
  editor.setSelectionRange(start, start + (mark.textContent ?? "").length);
  editor.focus({ preventScroll: true });
}

/**
 * Shows the results of another address. Until then, the old ones cannot be submitted.
 * @param {string} id
 * @param {string} url
 * @param {number} [delayMs]
 */
export async function showResults(id, url, delayMs = 0) {
  search.abort();
  search = new AbortController();
  const { signal } = search;
  const results = document.getElementById(id);
  results?.setAttribute("aria-busy", "true");
  for (const button of results?.querySelectorAll("button") ?? []) button.disabled = true;
  await new Promise((resolve) => setTimeout(resolve, delayMs));
  try {
    const { response, page } = await fetchPage(url, { signal });
    if (response.redirected) return location.assign(url);
    showMessage("messages", page.getElementById("failure"));
    update(id, page);
    if (response.ok) continueSearch();
    if (response.status < 503) return;
  } catch {
    if (signal.aborted) return;
    showMessage("messages", "The server cannot be reached. Retrying…");
  }
  showResults(id, url, RETRY_MS);
}

/**
 * Locks the options of a proposal while its statements are edited, because changing one would replace them.
 * @param {EventTarget | null} target
 * @param {boolean} isEdited
 */
function protectEdits(target, isEdited) {
  const discard = target instanceof Element && target.closest("#proposal")?.querySelector("[type=reset]");
  if (!discard) return;
  discard.toggleAttribute("hidden", !isEdited);
  for (const field of document.querySelectorAll("[data-instant] [name]")) field.toggleAttribute("disabled", isEdited);
}

function continueSearch() {
  const url = document.getElementById("result")?.dataset.continue;
  if (url) showResults("result", url);
}

document.addEventListener("submit", async (event) => {
  const form = event.target;
  if (!(form instanceof HTMLFormElement) || form.method !== "post") return;
  event.preventDefault();
  if (form.closest("[aria-busy]") || (form.dataset.confirm && !confirm(form.dataset.confirm))) return;
  form.ariaBusy = "true";
  try {
    await post(form);
  } catch {
    showMessage("messages", "The server did not respond. Check whether the request took effect before you repeat it.");
  }
  form.ariaBusy = null;
});

document.addEventListener("reset", ({ target }) => protectEdits(target, false));

document.addEventListener("input", ({ target }) => {
  protectEdits(target, true);
  const form = target instanceof Element ? target.closest("form") : null;
  if (form?.dataset.instant === undefined) return;
  history.replaceState(null, "", `?${fieldsOf(form)}`);
  showResults(form.dataset.instant || "result", location.href, TYPING_PAUSE_MS);
});

continueSearch();
