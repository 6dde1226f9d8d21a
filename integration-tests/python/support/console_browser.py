"""Chromium, and a tab that records script errors, policy violations and requests to other origins."""

import contextlib
import functools
import os
from collections.abc import Iterator
from pathlib import Path

from playwright.sync_api import Browser, ConsoleMessage, Dialog, Locator, Page, Request, expect, sync_playwright

from support.console_fixture import PASSWORD, TIMEOUT_SECONDS

DISABLED_FEATURES = [
    # Each new window would spend two seconds on the popups of its address bar.
    "WebUIOmniboxAimPopup",
    "WebUIOmniboxPopup",
    # This list replaces Playwright's, so it repeats the features that delay input or use the network.
    "AimEnabled",
    "AvoidUnnecessaryBeforeUnloadCheckSync",
    "DestroyProfileOnBrowserClose",
    "HttpsUpgrades",
    "LensOverlay",
    "MediaRouter",
    "NetworkTimeServiceQuerying",
    "OptimizationHints",
    "PaintHolding",
    "PreconnectToSearch",
]
CHROMIUM_ARGUMENTS = [
    f"--disable-features={','.join(DISABLED_FEATURES)}",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-gpu",
    "--disable-quic",
    "--disable-sync",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]
REPORT_VIOLATIONS = "addEventListener('securitypolicyviolation', (e) => console.error(`CSP: ${e.violatedDirective}`))"
COPY_PAGE = """() => ({
    html: document.documentElement.outerHTML,
    css: [...document.styleSheets].flatMap((sheet) => [...sheet.cssRules]).map((rule) => rule.cssText).join(""),
})"""
RUN_AXE = """async ({ html, css }) => {
    const root = new DOMParser().parseFromString(html, "text/html").documentElement;
    for (const element of root.querySelectorAll("script, noscript, link")) element.remove();
    root.querySelector("head").append(Object.assign(document.createElement("style"), { textContent: css }));
    document.documentElement.replaceWith(root);
    const findings = [];
    for (const [theme, runOnly] of [["light"], ["dark", ["color-contrast", "link-in-text-block"]]]) {
        root.dataset.theme = theme;
        const { violations } = await axe.run({ preload: false, selectors: false, reporter: "no-passes", runOnly });
        for (const { id, impact, nodes } of violations) {
            if (["serious", "critical"].includes(impact)) findings.push(`${theme}: ${id}: ${nodes[0].html}`);
        }
    }
    return findings;
}"""


@contextlib.contextmanager
def chromium() -> Iterator[Browser]:
    path = os.environ.get("STEVEDORE_CHROMIUM")
    if not path:
        raise RuntimeError("no Chromium: install it (on Debian: apt-get install chromium), or set STEVEDORE_CHROMIUM")
    expect.set_options(timeout=TIMEOUT_SECONDS * 1000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=path, args=CHROMIUM_ARGUMENTS)
        with contextlib.closing(browser):
            yield browser


@functools.cache
def audit_page(browser: Browser) -> Page:
    """Checks copies of other pages. Loading and compiling axe for each would cost more than running it."""
    page = browser.new_page(reduced_motion="reduce")
    page.set_content("<!DOCTYPE html>")
    page.add_script_tag(path=Path(os.environ["STEVEDORE_NODE_MODULES"], "node_modules/axe-core/axe.min.js"))
    return page


class Tab:
    """Has its own cookies. Leaving its `with` block fails if any of its pages had a problem."""

    def __init__(self, browser: Browser, url: str) -> None:
        self.browser, self.url = browser, url
        self.problems: list[str] = []
        self.confirms = True
        self.context = browser.new_context(
            base_url=url, permissions=["clipboard-read", "clipboard-write"], timezone_id="Asia/Tokyo"
        )
        self.context.set_default_timeout(TIMEOUT_SECONDS * 1000)
        self.context.add_init_script(REPORT_VIOLATIONS)
        self.page = self.context.new_page()
        self.page.on("pageerror", lambda error: self.problems.append(f"script error: {error}"))
        self.page.on("console", self.on_message)
        self.page.on("request", self.on_request)
        self.page.on("dialog", self.on_dialog)
        self.main = self.page.get_by_role("main")
        self.title = self.page.get_by_role("heading", level=1)
        # The title with the status and the actions beside it.
        self.header = self.title.locator("..")

    def __enter__(self) -> "Tab":
        return self

    def __exit__(self, *_: object) -> None:
        self.context.close()
        assert not self.problems, self.problems

    def on_message(self, message: ConsoleMessage) -> None:
        # Chromium also logs each response with an error status.
        is_status = message.text.startswith("Failed to load resource") and "/assets/" not in message.location["url"]
        if message.type == "error" and not is_status:
            self.problems.append(f"{message.location['url']}: {message.text}")

    def on_request(self, request: Request) -> None:
        if not request.url.startswith(f"{self.url}/"):
            self.problems.append(f"request to another origin: {request.url}")

    def on_dialog(self, dialog: Dialog) -> None:
        if dialog.type != "confirm":
            self.problems.append(f"unexpected dialog: {dialog.type} {dialog.message}")
        if self.confirms:
            dialog.accept()
        else:
            dialog.dismiss()

    def open(self, path: str, status: int = 200) -> None:
        response = self.page.goto(path)
        assert response and response.status == status, f"{path}: {self.page.inner_text('body')}"

    def follow(self, name: str, within: Locator | None = None) -> None:
        """Clicks a link, and waits until the scripts of its page have run."""
        with self.page.expect_event("load"):
            (within or self.page).get_by_role("link", name=name, exact=True).first.click()

    def submit(self, name: str, within: Locator | None = None) -> None:
        """Clicks a button that leads to another page."""
        with self.page.expect_event("load"):
            self.button(name, within).click()

    def button(self, name: str, within: Locator | None = None) -> Locator:
        return (within or self.page).get_by_role("button", name=name, exact=True)

    def field(self, label: str) -> Locator:
        return self.page.get_by_label(label, exact=True)

    def region(self, name: str) -> Locator:
        return self.page.get_by_role("region", name=name, exact=True)

    def row(self, name: str, within: Locator | None = None) -> Locator:
        """The rows that have an element with exactly this text."""
        return (within or self.page).get_by_role("row").filter(has=self.page.get_by_text(name, exact=True))

    def alert(self, text: str) -> Locator:
        return self.page.get_by_role("alert").filter(has_text=text)

    def sign_in(self, user: str, password: str = PASSWORD) -> None:
        self.field("User name").fill(user)
        self.field("Password or token").fill(password)
        self.submit("Sign in")

    def run(self, sql: str) -> None:
        self.field("Statements").fill(sql)
        self.button("Run").click()

    def drop(self, file: Path, target: Locator) -> None:
        """Drags a file in from outside the browser, which drops it only if the page accepts the drag."""
        box = target.bounding_box()
        assert box
        point = {"x": box["x"] + box["width"] / 2, "y": box["y"] + box["height"] / 2}
        data = {"items": [], "files": [str(file)], "dragOperationsMask": 1}
        session = self.context.new_cdp_session(self.page)
        for step in ("dragEnter", "dragOver", "drop"):
            session.send("Input.dispatchDragEvent", {"type": step, "data": data, **point})

    def tab_to(self, target: Locator) -> None:
        for _ in range(60):
            self.page.keyboard.press("Tab")
            if target.evaluate("(element) => element === document.activeElement"):
                return
        raise AssertionError(f"the Tab key does not reach {target}")

    def check_accessibility(self) -> None:
        """Records axe's serious findings in both themes, which differ only in color."""
        findings = audit_page(self.browser).evaluate(RUN_AXE, self.page.evaluate(COPY_PAGE))
        self.problems += [f"{self.page.url}: {text}" for text in findings]
