import assert from "node:assert/strict";
import { brokers, rootToken } from "../cluster.mjs";
import { api, createStream, hostile, refused } from "./data.js";
import { suite } from "./driver.js";

async function signIn(ui, token) {
  await ui.field("Token").fill(token);
  await ui.click("Sign in");
}

suite("tokens", async (scenario) => {
  await createStream("access/open");
  await createStream("access/secret");

  await scenario("the console asks for a token, and forgets it on request", async (ui) => {
    ui.expectFailure(401, "");
    await ui.open("tokens");
    await signIn(ui, "wrong");
    await ui.role("alert").waitFor();
    await signIn(ui, rootToken);
    await ui.text("Yours");
    await ui.page.reload();
    await ui.text("Yours");
    const lasting = await ui.page.evaluate(() => JSON.stringify([localStorage, document.cookie, location.href]));
    assert.ok(!lasting.includes(rootToken), "the token is kept only for this tab");

    await ui.click("Sign out");
    await ui.heading("Sign in");
    assert.ok(!(await ui.page.evaluate(() => JSON.stringify(sessionStorage))).includes(rootToken));
  }, { token: "", broker: brokers[1] });

  await scenario("a token's secret is shown once, and works until the token is revoked", async (ui) => {
    await ui.open("tokens");
    await ui.click("Create token");
    ui.expectFailure(400, "CreateToken");
    await ui.submit("Create", { Name: "reader", Scopes: hostile.markup });
    await ui.role("alert").waitFor();
    await ui.checkMarkup();
    await ui.submit("Create", { Scopes: "read:access/open\nappend:access/open\n", "Expires in": "7d" });
    await ui.heading("Created root.reader");
    const token = await ui.page.locator("dialog pre").textContent();
    await ui.click("Copy");
    await ui.text("Copied.");
    assert.equal(await ui.page.evaluate(() => navigator.clipboard.readText()), token);
    await ui.finish("Close");
    assert.ok(!(await ui.page.content()).includes(token), "the page no longer holds the secret");
    const described = (await api("TokenService/GetToken", {}, { token })).token;
    assert.equal(described.id, "root.reader");
    assert.ok(described.expireTime);

    await ui.click("Revoke root.reader");
    await ui.finish("Revoke");
    await ui.role("button", "Revoke root.reader").waitFor({ state: "detached" });
    await refused("unauthenticated", "TokenService/GetToken", {}, { token });
  }, { permissions: ["clipboard-read", "clipboard-write"] });

  await scenario("a revocation names the token's feed, and offers to pause it", async (ui) => {
    const issued = await api("TokenService/CreateToken", { name: "stolen", scopes: ["all:access"] });
    await api("FeedService/CreateFeed", { stream: "access/leak", feed: { patterns: ["nothing/*"] } }, { token: issued.secret });
    await ui.open("tokens");
    await ui.click("Revoke root.stolen");
    await ui.submit("Revoke");
    await ui.click("Pause feed access/leak");
    await ui.role("button", "Pause feed access/leak").waitFor({ state: "detached" });
    assert.ok((await api("FeedService/DescribeFeed", { stream: "access/leak" })).paused);
    await api("CatalogService/DeleteStream", { stream: "access/leak" });
  });

  const { secret } = await api("TokenService/CreateToken", { name: "narrow", scopes: ["read:access/open"] });
  await scenario("a narrow token sees only its own, and is asked for again once it is revoked", async (ui) => {
    ui.expectFailure(403, "");
    for (const section of ["overview", "brokers", "snapshots"]) {
      await ui.open(section);
      await ui.text("Your token does not allow this");
    }
    await ui.open("tokens");
    await ui.text("You are signed in as root.narrow");
    for (const section of ["queues", "groups", "tables"]) {
      await ui.open(section);
      await ui.text(`No ${section} that your token may see`);
    }
    await ui.open("streams");
    await ui.rows("Streams", ["Name"], [["access/open"]]);

    ui.expectFailure(401, "");
    await api("TokenService/RevokeToken", { id: "narrow" });
    await refused("unauthenticated", "TokenService/GetToken", {}, { token: secret });
    await ui.heading("Sign in"); // The list of streams makes no call of its own.
    assert.ok(!(await ui.page.content()).includes("access/open"), "the page no longer holds the names of streams");
    await ui.text("The token is no longer valid");
  }, { token: secret });
});
