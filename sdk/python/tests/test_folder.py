"""Lists streams by the slashes in their names."""

import varve


def test_a_folder_has_its_streams_and_folders(client: varve.Client, name: str) -> None:
    folder = f"{name}/"
    for stream in ("a", "a/1", "a/2", "b/c/1"):
        client.stream(folder + stream).create()
    entries = list(client.list_folder(folder))
    assert [entry.name for entry in entries] == [folder + "a", folder + "a/", folder + "b/"]
    assert [entry.stream and entry.stream.name for entry in entries] == [folder + "a", None, None]
    assert [entry.name for entry in client.list_folder(entries[2].name)] == [folder + "b/c/"]
    assert varve.FolderEntry(folder.split("/")[0] + "/", None) in client.list_folder()
