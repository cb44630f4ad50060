import assert from "node:assert/strict";
import { brokers, eventually } from "../cluster.mjs";
import { suite } from "./driver.js";

suite("driver", async (scenario) => {
  await scenario("each kind of problem is noticed", async (ui) => {
    await ui.open("absent");
    await ui.heading("Page not found");
    await ui.page.evaluate(() => {
      console.error("logged on purpose");
      setTimeout(() => {
        throw new Error("thrown on purpose");
      });
      document.body.setAttribute("style", "color: red");
      document.body.append(document.createElement("a"));
    });
    await assert.rejects(ui.checkMarkup());
    const noticed = (pattern) => eventually(() => assert.match(ui.problems.join("\n"), pattern));
    for (const pattern of [/console: logged on purpose/, /uncaught: Error: thrown on purpose/, /violation of style-src/]) await noticed(pattern);

    await ui.page.goto(`${brokers[1].url}/#/absent`);
    await noticed(/request to https:/);
    await ui.page.goto("about:blank");
    ui.problems.length = 0;
  });
});
