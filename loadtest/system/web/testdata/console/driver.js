// Runs scenarios in the browser. A scenario fails on an error in the browser's console, an uncaught
// exception, a violation of the content security policy, a request to another origin, and an
// element or a link that only injected markup could have made.

import assert from "node:assert/strict";
import { test } from "node:test";
import { launch } from "../browser.mjs";
import { brokers, eventually, rootToken, waitLimit } from "../cluster.mjs";

/**
 * Runs body with one browser. Its argument runs a scenario in a new tab: scenario(name, steps, options).
 * The options are the broker to open, the token to begin with, and those of Playwright's newContext.
 */
export function suite(title, body) {
  test(title, async (t) => {
    const browser = await launch();
    try {
      await body((name, steps, options) => t.test(name, () => runScenario(browser, steps, options)));
    } finally {
      await browser.close();
    }
  });
}

async function runScenario(browser, steps, { broker = brokers[0], token = rootToken, ...options } = {}) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, timezoneId: "UTC", ...options });
  try {
    context.setDefaultTimeout(waitLimit);
    const ui = new Tab(await context.newPage(), broker.url);
    await context.addInitScript((token) => {
      addEventListener("securitypolicyviolation", (event) => console.error(`violation of ${event.violatedDirective} by ${event.blockedURI}`));
      if (token && !sessionStorage.getItem("test.started")) sessionStorage.setItem("varve.token", token);
      sessionStorage.setItem("test.started", "yes");
    }, token);
    try {
      await steps(ui);
      await ui.checkMarkup();
    } catch (error) {
      const shown = await ui.page.locator("main, dialog").allInnerTexts().then((texts) => texts.join("\n"), String);
      throw new Error(`${error.stack}\n${ui.problems.join("\n")}\nThe page shows:\n${shown.replace(/W{40,}/g, "W…").slice(0, 6000)}`);
    }
    assert.deepEqual(ui.problems, []);
  } finally {
    await context.close();
  }
}

/** A browser tab with the console. Its methods find elements by their roles and names, and wait for them. */
class Tab {
  problems = [];
  #expected = [];

  constructor(page, origin) {
    this.page = page;
    this.origin = origin;
    this.origins = [origin];
    page.on("pageerror", (error) => this.problems.push(`uncaught: ${error.stack}`));
    page.on("dialog", (dialog) => {
      this.problems.push(`a script opened a dialog: ${dialog.message()}`);
      return dialog.dismiss();
    });
    page.on("request", (request) => {
      if (!this.origins.includes(new URL(request.url()).origin)) this.problems.push(`request to ${request.url()}`);
    });
    page.on("console", (message) => {
      const line = `${message.text()} (${message.location().url})`;
      if (["error", "warning"].includes(message.type()) && !this.#isExpected(line)) this.problems.push(`console: ${line}`);
    });
  }

  /**
   * Allows the line that Chromium logs for a call that fails on purpose. The status is a part of
   * the line, and the method is the end of the URL, or "" for any.
   */
  expectFailure(status, method) {
    this.#expected.push([String(status), method]);
  }

  #isExpected(line) {
    const [, status, method] = /^Failed to load resource: (.*) \(.*\/(?:varve\.v1\.|oidc\/)(.*)\)$/.exec(line) ?? [];
    // On a slow machine an election can make any call unavailable for a moment.
    return status && [["503", ""], ...this.#expected].some(([s, m]) => status.includes(s) && method.endsWith(m));
  }

  /** Goes to a location. When it returns, the previous page is gone. */
  async open(section, params = {}) {
    const url = `${this.origin}/#/${section}?${new URLSearchParams(params)}`;
    if (this.page.url() === "about:blank") {
      await this.page.goto(url);
      return;
    }
    await this.checkMarkup();
    await this.page.evaluate((url) => {
      history.pushState(null, "", url);
      dispatchEvent(new HashChangeEvent("hashchange"));
    }, url);
    await this.page.locator("dialog").waitFor({ state: "detached" });
  }

  /** Returns the open dialog, or else the page: only that takes input. */
  get #active() {
    return this.page.locator("dialog[open], body:not(:has(dialog[open]))");
  }

  role(role, name) {
    return this.#active.getByRole(role, { name, exact: true });
  }

  field(label) {
    return this.#active.getByLabel(label, { exact: true });
  }

  click(name, role = "button") {
    return this.role(role, name).first().click();
  }

  heading(name) {
    return this.role("heading", name).first().waitFor();
  }

  /** Waits until the page shows a text, which may be part of a longer one. */
  text(text) {
    return this.page.getByText(text).filter({ visible: true }).first().waitFor();
  }

  /** Fills the fields of the open dialog and presses one of its buttons. */
  async submit(action, values = {}) {
    const dialog = this.page.getByRole("dialog");
    for (const [label, value] of Object.entries(values)) {
      const control = dialog.getByLabel(label, { exact: true });
      await (typeof value === "boolean" ? control.setChecked(value) : control.fill(value));
    }
    await dialog.getByRole("button", { name: action, exact: true }).click();
  }

  /** Like submit, and then waits until the dialog has closed. */
  async finish(action, values) {
    await this.submit(action, values);
    await this.page.locator("dialog").waitFor({ state: "detached" });
  }

  /** Waits until some columns of a table hold exactly these rows. */
  rows(label, columns, want) {
    return eventually(async () => assert.deepEqual(await this.readTable(label, columns), want));
  }

  readTable(label, columns) {
    return this.page.getByRole("table", { name: label, exact: true }).evaluateAll((tables, columns) => tables.flatMap((table) => {
      const titles = [...table.tHead.rows[0].cells].map((cell) => cell.textContent);
      return [...table.tBodies].flatMap((body) => [...body.rows]).map((row) => columns.map((c) => row.cells[titles.indexOf(c)]?.textContent));
    }), columns);
  }

  /** Waits until the value under a label is this text. */
  fact(label, want) {
    const value = this.#active.locator(`dt:text-is(${JSON.stringify(label)}) + dd`);
    return eventually(async () => assert.deepEqual(await value.allTextContents(), [want], label));
  }

  /** Presses Tab until an element has the focus. A refresh may replace the element on the way. */
  async tabTo(target) {
    await target.first().waitFor();
    await eventually(async () => {
      for (let i = 0; i < 60; i++) {
        if (await target.evaluateAll((elements) => elements.includes(document.activeElement))) return;
        await this.page.keyboard.press("Tab");
      }
      assert.fail(`Tab does not reach ${target}`);
    });
  }

  async checkMarkup() {
    const injected = await this.page.locator("body :is(script, iframe, object, embed, [onload], [onerror], img:not(.brand img), a:not([href^='#/']))")
      .evaluateAll((elements) => elements.map((e) => e.outerHTML));
    assert.deepEqual(injected, [], "elements that the console does not make");
  }
}
