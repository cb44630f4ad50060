// Signs in at the provider of the package oidc-provider. It enforces PKCE, and accepts each refresh token once.

import assert from "node:assert/strict";
import { once } from "node:events";
import { after } from "node:test";
import Provider from "oidc-provider";
import { brokers, eventually } from "../cluster.mjs";
import { suite } from "./driver.js";

const issuer = process.argv[2];
let person = "";
const provider = new Provider(issuer, {
  clients: [{ client_id: "varve", token_endpoint_auth_method: "none", redirect_uris: [`${brokers[0].url}/`], grant_types: ["authorization_code", "refresh_token"] }],
  features: { devInteractions: { enabled: false } }, // Its pages load a font from the internet.
  issueRefreshToken: () => true,
  ttl: { IdToken: 10 },
});
provider.use(async (context, next) => {
  if (!context.path.startsWith("/interaction/")) return next();
  const grant = new provider.Grant({ accountId: person, clientId: "varve" });
  grant.addOIDCScope("openid");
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

suite("an identity provider", async (scenario) => {
  await scenario("a sign-in returns to its page, and is renewed", async (ui) => {
    await signIn(ui, "operator");
    await ui.text(brokers[0].name);
    assert.equal(new URL(ui.page.url()).search, "");
    const tokens = new Set();
    await eventually(async () => assert.equal(tokens.add(await tokenOf(ui)).size, 3));
    assert.ok(!tokens.has(null));
    await ui.open("tokens");
    await ui.text("monitor:*");
    await ui.click("Sign out");
    await ui.heading("Sign in");
    assert.deepEqual(await ui.page.evaluate(() => Object.keys(sessionStorage)), ["test.started"]);
  }, { token: "" });

  for (const [name, message] of [["guest", "no rule gives"], ["", "access_denied"]]) {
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
