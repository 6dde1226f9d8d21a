// Fetches pages from the server, and updates the open page with their parts. No script builds HTML from text.

/** @type {Intl.DateTimeFormatOptions} */
const DAY = { month: "short", day: "numeric" };
/** @type {Intl.DateTimeFormatOptions} */
const MINUTE = { hour: "2-digit", minute: "2-digit", hourCycle: "h23" };
/** @type {Record<string, Intl.DateTimeFormat>} */
const FORMATS = {
  day: new Intl.DateTimeFormat("en", DAY),
  minute: new Intl.DateTimeFormat("en", MINUTE),
  thisYear: new Intl.DateTimeFormat("en", { ...DAY, ...MINUTE, second: "2-digit" }),
  otherYear: new Intl.DateTimeFormat("en", { ...DAY, ...MINUTE, year: "numeric" }),
};

/** @param {Document} page */
export function prepare(page) {
  localizeTimes(page);
  labelCells(page);
}

/**
 * Gives cells their headings, for narrow screens. A cell without a value gets an empty one.
 * @param {Document} page
 */
function labelCells(page) {
  for (const table of page.querySelectorAll(":not(.result) > table")) {
    const headings = table.querySelectorAll("th");
    for (const row of table.querySelectorAll("tr")) {
      let column = 0;
      for (const cell of row.querySelectorAll("td")) {
        cell.dataset.label = /^–?$/.test(cell.textContent ?? "") ? "" : (headings[column]?.textContent ?? "");
        column += cell.colSpan;
      }
    }
  }
}

/** @param {Document} page */
function localizeTimes(page) {
  for (const element of page.querySelectorAll("time")) {
    const time = new Date(element.dateTime);
    const unit = element.dataset.unit ?? (time.getFullYear() === new Date().getFullYear() ? "thisYear" : "otherYear");
    element.textContent = FORMATS[unit]?.format(time) ?? element.dateTime;
  }
  for (const field of page.querySelectorAll("[type=datetime-local][value]")) {
    const time = new Date(`${field.getAttribute("value")}Z`);
    time.setUTCMinutes(time.getUTCMinutes() - time.getTimezoneOffset());
    field.setAttribute("value", time.toJSON()?.slice(0, 16) ?? "");
  }
}

/**
 * Rejects unless a page of the console arrives. A proxy may send its own.
 * @param {string} url
 * @param {RequestInit} [options]
 * @returns {Promise<{ response: Response, page: Document }>}
 */
export async function fetchPage(url, options) {
  const response = await fetch(url, options);
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  // The parser runs no scripts, so it has created these elements.
  for (const fallback of page.querySelectorAll("noscript")) fallback.replaceChildren();
  if (!page.getElementById("content")) throw new Error(`status ${response.status}`);
  prepare(page);
  return { response, page };
}

/**
 * Makes the element with this id equal to that of another page.
 * @param {string} id
 * @param {Document} page
 */
export function update(id, page) {
  const [current, next] = [document.getElementById(id), page.getElementById(id)];
  if (current && next) patch(current, next);
}

/**
 * Changes only what differs, which preserves focus, selection and scroll positions.
 * @param {ChildNode} current
 * @param {ChildNode} next
 */
function patch(current, next) {
  // The user may be typing in a search form.
  if (current.isEqualNode(next) || [current, next].every((node) => node instanceof Element && node.role === "search")) {
    return;
  }
  if (!(current instanceof Element && next instanceof Element) || !isSameElement(current, next)) {
    current.replaceWith(next);
    return;
  }
  for (const name of current.getAttributeNames()) {
    // Only the user opens and closes details.
    if (!next.hasAttribute(name) && name !== "open") current.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) current.setAttribute(name, value);
  const [children, nextChildren] = [[...current.childNodes], [...next.childNodes]];
  children.forEach((child, index) => {
    const nextChild = nextChildren[index];
    if (nextChild) patch(child, nextChild);
    else child.remove();
  });
  current.append(...nextChildren.slice(children.length));
}

/**
 * A focused button must never become that of another object, which is its form's address without the last segment of the path.
 * An edited text area ignores new content.
 * @param {Element} current
 * @param {Element} next
 */
function isSameElement(current, next) {
  /** @param {Element} element */
  const object = (element) => element.getAttribute("action")?.replace(/[^/?]*(?=\?|$)/, "");
  return current.tagName === next.tagName && current.tagName !== "TEXTAREA" && object(current) === object(next);
}

/**
 * Shows a message above the page, or removes it.
 * @param {"outage" | "messages"} id
 * @param {string | Element | null} message
 */
export function showMessage(id, message) {
  const area = document.getElementById(id);
  if (typeof message !== "string") {
    area?.replaceChildren(...(message?.children ?? []));
  } else if (area?.textContent !== message) {
    const box = Object.assign(document.createElement("div"), { className: "message warning", textContent: message });
    area?.replaceChildren(box);
  }
}
