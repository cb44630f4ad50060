// Signs in at the provider of the package oidc-provider, with its default policies and lifetimes. The settings are
// only those that every installation must supply: its clients, its users with their claims, and its sign-in page.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { after } from "node:test";
import { promisify } from "node:util";
import Provider from "oidc-provider";
import { brokers, eventually } from "../cluster.mjs";
import { suite } from "./driver.js";

const [issuer, callback, binary, ca, home] = process.argv.slice(2);
const groups = new Map([["operator", ["platform"]], ["guest", ["sales"]]]);
let person = "";
let userInfoIsDown = false;
const provider = new Provider(issuer, {
  clients: [{ client_id: "varve", token_endpoint_auth_method: "none", grant_types: ["authorization_code", "refresh_token"],
    redirect_uris: [`${brokers[0].url}/`, callback] }],
  claims: { email: ["email", "email_verified"], groups: ["groups"] },
  findAccount: (_, sub) => groups.has(sub) && { accountId: sub, claims: () => ({ sub, email: `${sub}@example.com`, email_verified: true, groups: groups.get(sub) }) },
});
provider.use(async (context, next) => {
  if (context.path === "/me" && userInfoIsDown) return void (context.status = 502);
  if (!context.path.startsWith("/interaction/")) return next();
  const grant = new provider.Grant({ accountId: person, clientId: "varve" });
  grant.addOIDCScope((await provider.interactionDetails(context.req, context.res)).params.scope);
  const result = person ? { login: { accountId: person }, consent: { grantId: await grant.save() } } : { error: "access_denied" };
  context.redirect(await provider.interactionResult(context.req, context.res, result));
});
const server = provider.listen(new URL(issuer).port, "127.0.0.1");
await once(server, "listening");
after(() => server.close());

async function signIn(ui, name) {
  person = name;
  ui.origins.push(issuer);
  ui.expectFailure(401, "");
  await ui.open("brokers");
  await ui.click("Continue with localhost");
}

const tokenOf = (ui) => ui.page.evaluate(() => sessionStorage.getItem("varve.token"));
const renewedToken = (page) => page.evaluate(async () => (await import("./console/lib/session.js")).currentToken());

/** Moves the clocks of the provider and of some tabs. The broker's stays. */
async function skipHour(...pages) {
  const skip = () => {
    const now = Date.now;
    Date.now = () => now() + 3_600_000;
  };
  skip();
  await Promise.all(pages.map((page) => page.evaluate(skip)));
}

const varve = (...args) => promisify(execFile)(binary, args, { env: { XDG_CONFIG_HOME: home } });

/** Runs some commands at once, after their sign-in has expired. */
async function describeLater(commands) {
  await skipHour();
  const path = `${home}/varve/contexts.yaml`;
  writeFileSync(path, readFileSync(path, "utf8").replace(/(renew|expires): .*/g, "$1: 2000-01-01T00:00:00Z"));
  return (await Promise.all(Array.from({ length: commands }, () => varve("token", "describe"))))[0].stdout;
}

suite("an identity provider", async (scenario) => {
  await scenario("the command line works for a day", async (ui) => {
    groups.set(person = "opal", ["platform"]);
    const login = varve("login", "--server", brokers[0].url, "--ca", ca, "--callback-port", new URL(callback).port);
    let said = "";
    login.child.stderr.on("data", (text) => said += text);
    await ui.page.request.get(await eventually(() => /(http:\S+)\n/.exec(said)[1]));
    assert.match((await login).stdout, /signed in as opal@example.com/);
    for (let hour = 0; hour < 8; hour++) assert.match(await describeLater(3), /monitor:\*.*read:shop/s);
    userInfoIsDown = true;
    await assert.rejects(describeLater(1), /UserInfo/);
    userInfoIsDown = false;
    groups.set("opal", []);
    assert.doesNotMatch(await describeLater(1), /monitor/);
    groups.delete("opal");
    await assert.rejects(describeLater(1), /invalid_grant.*varve login/);
  }, { token: "" });

  await scenario("a sign-in returns to its page, and lasts a day, also in a duplicated tab", async (ui) => {
    await signIn(ui, "operator");
    await ui.text(brokers[0].name);
    assert.equal(new URL(ui.page.url()).search, "");
    const [duplicate] = await Promise.all([ui.page.waitForEvent("popup"), ui.page.evaluate(() => void open(location.href))]);
    await duplicate.getByRole("button", { name: "Sign out" }).waitFor();
    for (let hour = 0; hour < 8; hour++) {
      const before = await tokenOf(ui);
      await skipHour(ui.page, duplicate);
      for (const token of await Promise.all([ui.page, duplicate].map(renewedToken))) assert.ok(token && token !== before, `no renewal in hour ${hour}`);
    }
    await duplicate.close();
    const before = await tokenOf(ui);
    userInfoIsDown = true;
    await skipHour(ui.page);
    await assert.rejects(renewedToken(ui.page), /cannot be renewed now.*UserInfo/);
    userInfoIsDown = false;
    await skipHour(ui.page);
    assert.notEqual(await renewedToken(ui.page), before);
    await ui.open("tokens");
    await ui.text("monitor:*");
    await ui.click("Sign out");
    await ui.heading("Sign in");
    assert.deepEqual(await ui.page.evaluate(() => Object.keys(sessionStorage)), ["test.started"]);
  }, { token: "" });

  for (const [name, message] of [["guest", "the claim groups does not match"], ["", "access_denied"]]) {
    await scenario(`a refusal says ${message}`, async (ui) => {
      ui.expectFailure(400, "token");
      await signIn(ui, name);
      await ui.text(message);
      assert.equal(await tokenOf(ui), null);
    }, { token: "" });
  }

  await scenario("the code of another site's link is not redeemed", async (ui) => {
    ui.expectFailure(401, "");
    await ui.page.goto(`${ui.origin}/?state=forged&code=forged`);
    await ui.heading("Sign in");
  }, { token: "" });
});
