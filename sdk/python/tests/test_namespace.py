"""Creates namespaces with settings."""

import json
from urllib.request import Request, urlopen
from uuid import uuid4

import pytest

import varve


@pytest.mark.parametrize("required", [False, True])
def test_a_namespace_can_require_group_scopes(client: varve.Client, address: str, required: bool) -> None:
    namespace = uuid4().hex
    client.create_namespace(namespace, require_group_scopes=required)
    url = f"http://{address.removeprefix('http://')}/varve.v1.CatalogService/GetNamespace"
    with urlopen(Request(url, json.dumps({"namespace": namespace}).encode(), {"Content-Type": "application/json"})) as response:
        assert json.load(response)["namespace"]["settings"].get("requireGroupScopes", False) == required
