// Uploads the files that are chosen or dropped on a stage's page, one at a time.

import { showResults } from "./forms.js";

const CONFLICT = 409;
const area = document.getElementById("upload");
let queue = Promise.resolve();
let unfinished = 0;

/**
 * Uses XMLHttpRequest, because `fetch` does not report an upload's progress.
 * @param {File} file
 * @param {boolean} overwrite
 * @param {HTMLProgressElement} progress
 * @returns {Promise<XMLHttpRequest>}
 */
function send(file, overwrite, progress) {
  const query = new URLSearchParams({ path: area?.dataset.directory + file.name, overwrite: String(overwrite) });
  const request = new XMLHttpRequest();
  request.open("PUT", `${area?.dataset.url}?${query}`);
  request.responseType = "json";
  request.upload.addEventListener("progress", ({ loaded, total }) => {
    progress.value = loaded / (total || 1);
  });
  request.send(file);
  return new Promise((resolve) => request.addEventListener("loadend", () => resolve(request)));
}

/**
 * Escapes invisible characters, as the server does.
 * @param {string} text
 */
function visible(text) {
  return text.replace(/[\p{Cc}\u202a-\u202e\u2066-\u2069]/gu, (found) => `\\u{${found.charCodeAt(0).toString(16)}}`);
}

/**
 * @param {string} tone
 * @param {string} text
 */
function badge(tone, text) {
  return Object.assign(document.createElement("span"), { className: `badge ${tone}`, textContent: text });
}

/**
 * @param {File} file
 * @param {HTMLLIElement} item
 * @param {boolean} overwrite
 */
function upload(file, item, overwrite) {
  const progress = Object.assign(document.createElement("progress"), { value: 0, ariaLabel: "Upload progress" });
  item.replaceChildren(progress, visible(file.name));
  unfinished += 1;
  summarize();
  queue = queue.then(async () => {
    const { status, response } = await send(file, overwrite, progress);
    if (status === 200) {
      item.replaceChildren(badge("good", "Uploaded"), visible(file.name));
    } else if (status === CONFLICT && !overwrite) {
      const replace = Object.assign(document.createElement("button"), { textContent: "Replace" });
      replace.addEventListener("click", () => upload(file, item, true));
      item.replaceChildren(badge("warning", "Already exists"), visible(file.name), replace);
    } else {
      const { message, hint } = response?.error ?? { message: "the connection failed, or this is a directory" };
      item.replaceChildren(badge("bad", "Failed"), visible(`${file.name}: ${message}${hint ? `; ${hint}` : ""}`));
    }
    unfinished -= 1;
    summarize();
    if (unfinished === 0) await showResults("result", location.href);
  });
}

function summarize() {
  /** @param {string} selector */
  const count = (selector) => area?.querySelectorAll(selector).length ?? 0;
  const [total, existing, failed] = [count("li"), count(".warning"), count(".bad")];
  const parts = [`${count(".good")} of ${total} ${total === 1 ? "file" : "files"} uploaded`];
  if (existing > 0) parts.push(`${existing} not replaced`);
  if (failed > 0) parts.push(`${failed} failed`);
  if (unfinished > 0) parts.push("keep this page open…");
  area?.querySelector(".card")?.removeAttribute("hidden");
  area?.querySelector("[role=status]")?.replaceChildren(parts.join(", "));
  area?.querySelector("header button")?.toggleAttribute("hidden", existing < 2);
}

/** @param {FileList | null | undefined} files */
function uploadAll(files) {
  for (const file of files ?? []) {
    const item = document.createElement("li");
    area?.querySelector("ul")?.append(item);
    upload(file, item, false);
  }
}

if (area) {
  const input = area.querySelector("input");
  input?.addEventListener("change", () => {
    uploadAll(input.files);
    input.value = "";
  });
  area.querySelector("header button")?.addEventListener("click", () => {
    for (const replace of area.querySelector("ul")?.querySelectorAll("button") ?? []) replace.click();
  });
  // The whole page accepts files, or the browser would open one that misses the area.
  for (const type of /** @type {const} */ (["dragover", "dragleave", "drop"])) {
    document.addEventListener(type, (event) => {
      event.preventDefault();
      area.classList.toggle("dragging", type === "dragover");
      if (type === "drop") uploadAll(event.dataTransfer?.files);
    });
  }
  addEventListener("beforeunload", (event) => {
    if (unfinished > 0) event.preventDefault();
  });
}
