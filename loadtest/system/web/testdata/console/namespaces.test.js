import { api } from "./data.js";
import { suite } from "./driver.js";

suite("namespaces", async (scenario) => {
  await scenario("a namespace is created and deleted", async (ui) => {
    await ui.open("streams", { view: "namespaces", q: "team" });
    await ui.click("Create namespace");
    await ui.finish("Create", { Name: "team", "Default shards": "4" });
    await ui.rows("Namespaces", ["Name", "Default shards"], [["team", "4"]]);
    await ui.click("Delete team");
    await ui.finish("Delete");
    await ui.text("No namespace matches");
  });

  await scenario("a list skips a namespace that is deleted while it loads", async (ui) => {
    await api("CatalogService/CreateNamespace", { namespace: "brief" });
    await ui.page.route("**/varve.v1.CatalogService/ListStreams", async (route) => {
      await api("CatalogService/DeleteNamespace", { namespace: "brief" });
      await route.continue();
    }, { times: 1 });
    ui.expectFailure(404, "ListStreams");
    await ui.open("tables", { prefix: "brief/" });
    await ui.text("No tables match");
  });
});
