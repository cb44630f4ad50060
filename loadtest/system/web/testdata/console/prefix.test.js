import assert from "node:assert/strict";
import { api, createStream, refused } from "./data.js";
import { suite } from "./driver.js";

const typed = "Type the name to confirm";
const shownNames = (ui) => ui.page.locator("dialog[open] pre").textContent();

suite("delete by prefix", async (scenario) => {
  await scenario("the dry run comes first, and a purge says what remains", async (ui) => {
    const prefix = "prefix/users/ada/";
    await createStream("prefix/users/adam");
    await api("FeedService/CreateFeed", { stream: "prefix/all", feed: { patterns: ["users/*"] }, requestId: "create" });
    for (const name of ["chat", "mail", "old"]) await createStream(prefix + name, { records: ["hello"] });
    await api("CatalogService/DeleteStream", { stream: `${prefix}old` });

    await ui.open("streams", { q: "^prefix/users/" });
    await ui.click("Delete by prefix");
    assert.equal(await ui.field("Prefix").inputValue(), "prefix/users/");
    ui.expectFailure(400, "DeleteStreams");
    await ui.submit("List streams", { Prefix: "prefix/" });
    await ui.text("A prefix needs a namespace and the beginning of a name");
    await ui.submit("List streams", { Prefix: "prefix/nobody/" });
    await ui.text("No stream has this prefix.");
    await ui.submit("List streams", { Prefix: prefix });
    await ui.heading("Delete 2 streams");
    await ui.submit("Delete");
    await ui.text("This field is required.");
    await ui.finish("Cancel");
    await api("CatalogService/GetStream", { stream: `${prefix}chat` });

    await ui.click("Delete by prefix");
    await ui.submit("List streams", { Prefix: prefix, Purge: true });
    await ui.heading("Purge 3 streams");
    assert.equal(await shownNames(ui), `${prefix}chat\n${prefix}mail\n${prefix}old (deleted before)`);
    await ui.submit("Purge", { [typed]: prefix });
    await ui.heading("Purged 3 streams");
    await ui.text(/they are erased by \d{4}-.*prefix\/all/);
    await ui.finish("Close");
    await ui.rows("Streams", ["Name"], [["prefix/users/adam"]]);
    await refused("not_found", "CatalogService/GetStream", { stream: `${prefix}chat` });
  });

  await scenario("pages are combined, and a failed one is repeated", async (ui) => {
    const prefix = "prefix/paged/";
    const pages = {
      "": { streams: [{ name: `${prefix}a` }], nextPageToken: "a", safe: true, feeds: ["prefix/x"], copiesGoneTime: "2031-01-02T00:00:00Z", deadLettersPending: true },
      a: { nextPageToken: "b", safe: true },
      b: { streams: [{ name: `${prefix}c` }], feeds: ["prefix/y"], copiesGoneTime: "2030-01-02T00:00:00Z" },
    };
    const deletes = [];
    let failing = true;
    await ui.page.route("**/DeleteStreams", (route) => {
      const { pageToken, dryRun } = route.request().postDataJSON();
      if (!dryRun) deletes.push(pageToken);
      if (!dryRun && failing && pageToken === "b") return route.fulfill({ status: 503, json: { code: "unavailable", message: "no leader" } });
      return route.fulfill({ json: pages[pageToken] });
    });
    async function purgeUntilFailure() {
      await ui.click("Delete by prefix");
      await ui.submit("List streams", { Prefix: prefix, Purge: true });
      await ui.heading("Purge 2 streams");
      await ui.submit("Purge", { [typed]: prefix });
      await ui.text("No leader. Some streams may be deleted already.");
    }

    await ui.open("streams", { q: `^${prefix}` });
    await purgeUntilFailure();
    failing = false;
    await ui.submit("Purge");
    await ui.heading("Purged 2 streams");
    assert.deepEqual(deletes, ["", "a", "b", "b"]);
    for (const text of [/by 2031-01-02 00:00:00.prefix\/xprefix\/y/, "The server is still erasing them.", "a restore could still undo the delete"]) await ui.text(text);
    await ui.finish("Close");

    failing = true;
    delete pages.b.copiesGoneTime;
    await purgeUntilFailure();
    await ui.text("and the feature safe-defaults is finalized");
    await ui.submit("Cancel");
    await ui.heading("Purged 1 stream");
    await ui.text("Delete by prefix again to finish.");
  });
});
