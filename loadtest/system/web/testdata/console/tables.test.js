import assert from "node:assert/strict";
import { eventually } from "../cluster.mjs";
import { api, base64, binary, createStream, createTable, hostile, refused, shownBidi } from "./data.js";
import { suite } from "./driver.js";

const get = async (table, key) => (await api("TableService/GetKey", { table, key: base64(key) })).entry;

suite("tables", async (scenario) => {
  await createStream("tables/plain");

  await scenario("a table is created, and a key is put, looked up, edited and deleted", async (ui) => {
    const [table, key] = ["tables/new", hostile.markup];
    await ui.open("tables", { prefix: "tables/" });
    await ui.text("No tables match");
    await ui.click("Create table");
    await ui.finish("Create", { Name: table });
    await ui.text("This table is empty");

    await ui.click("Put key");
    await ui.finish("Put", { Key: key, Value: hostile.bidi, "Expires in": "30d" });
    await ui.rows("Keys", ["Key", "Value"], [[key, shownBidi]]);

    ui.expectFailure(400, "PutKey");
    ui.expectFailure(409, "PutKey");
    await ui.click("Put key");
    await ui.submit("Put", { Key: key, Value: "second" });
    await ui.role("alert").filter({ hasText: "exists" }).waitFor();
    await ui.finish("Cancel");

    await ui.click(`Edit ${key}`);
    await ui.finish("Save", { Value: hostile.quotes });
    await ui.rows("Keys", ["Value"], [[hostile.quotes]]);
    assert.ok((await get(table, key)).ttl, "an edit keeps the expiry");

    ui.expectFailure(404, "GetKey");
    await ui.click("Look up key");
    await ui.submit("Look up", { Key: "absent" });
    await ui.role("alert").waitFor();
    await ui.submit("Look up", { Key: key });
    await ui.heading("Key and value");
    assert.deepEqual(await ui.page.locator("dialog pre").allTextContents(), [key, hostile.quotes]);
    await ui.finish("Close");

    await ui.click(`Delete ${key}`);
    await ui.finish("Delete");
    await ui.text("This table is empty");
    await refused("not_found", "TableService/GetKey", { table, key: base64(key) });

    await ui.open("tables", { prefix: "tables/" });
    await ui.rows("Tables", ["Table"], [[table]]);
  });

  await scenario("an edit keeps every byte, and overwrites no newer value", async (ui) => {
    const table = "tables/bytes";
    await createTable(table, [[binary, binary], ["lines", "a\r\nb"]]);
    for (const [name, key, value] of [[base64(binary), binary, binary], ["lines", "lines", "a\r\nb"]]) {
      await ui.open("tables", { stream: table });
      const before = await get(table, key);
      await ui.click(`Edit ${name}`);
      await ui.finish("Save");
      const after = await get(table, key);
      assert.notEqual(after.version, before.version);
      assert.equal(after.value, base64(value));
    }

    await ui.open("tables", { stream: table });
    await ui.click("Edit lines");
    await api("TableService/PutKey", { table, key: base64("lines"), value: base64("newer") });
    ui.expectFailure(400, "PutKey");
    await ui.submit("Save");
    await ui.text("The key has changed");
    await ui.text("Its value is now: newer");
    assert.equal((await get(table, "lines")).value, base64("newer"));
    await ui.finish("Save", { Value: "merged", "The value is in base64": false });
    assert.equal((await get(table, "lines")).value, base64("merged"));
  });

  await scenario("an edit keeps the deadline, and its repeat succeeds", async (ui) => {
    const table = "tables/repeat";
    await createTable(table, []);
    await api("TableService/PutKey", { table, key: base64("k"), value: base64("old"), ttl: "3600s" });
    await ui.open("tables", { stream: table });
    await ui.click("Edit k");
    await eventually(async () => assert.ok(parseFloat((await get(table, "k")).ttl) < 3598));
    const before = parseFloat((await get(table, "k")).ttl);

    ui.expectFailure("net::ERR_", "PutKey");
    await ui.page.route("**/PutKey", async (route) => {
      await api("TableService/PutKey", route.request().postDataJSON());
      await route.abort();
    }, { times: 1 });
    await ui.submit("Save", { Value: "new" });
    await ui.text("The broker does not answer");
    await ui.finish("Save");
    const after = await get(table, "k");
    assert.equal(after.value, base64("new"));
    assert.ok(parseFloat(after.ttl) <= before, `the key has ${after.ttl} left, and had ${before}s before the edit`);
  });

  await scenario("keys have pages and a search", async (ui) => {
    const keys = Array.from({ length: 52 }, (_, i) => `key-${String(i).padStart(2, "0")}`);
    await createTable("tables/long", keys.map((key) => [key, "value"]));
    await ui.open("tables", { stream: "tables/long" });
    await ui.click("Next");
    await ui.rows("Keys", ["Key"], [["key-50"], ["key-51"]]);
    await ui.field("Key begins with").fill("key-07");
    await ui.rows("Keys", ["Key"], [["key-07"]]);
  });

  await scenario("a stream without compaction is not opened as a table", async (ui) => {
    await ui.open("tables", { stream: "tables/plain" });
    await ui.text("This stream is not a table");
  });
});
