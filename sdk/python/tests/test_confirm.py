import pytest

import varve


def test_a_loss_needs_a_confirmation(client: varve.Client, name: str, stream: varve.Stream) -> None:
    client.queue(name, "workers").configure(max_attempts=3)
    for value in range(3):
        stream.append(value)
    with pytest.raises(varve.ConfirmationRequired, match="2 unfinished jobs"):
        stream.trim(2)
    stream.trim(1, confirm=True)
    with pytest.raises(varve.ConfirmationRequired, match="1 record"):
        stream.update(retention_records=1)
    stream.update(retention_records=1, confirm=True)
    assert stream.info().settings.retention_records == 1


def test_no_call_guesses_a_shard(client: varve.Client, name: str) -> None:
    stream = client.stream(name)
    stream.create(shards=2)
    with pytest.raises(varve.InvalidArgument, match="2 shards"):
        stream.trim(0)
    with pytest.raises(varve.InvalidArgument, match="2 shards"):
        stream.tail()
    assert stream.tail(0) == 0
    stream.fence("writer", strict=True)
    with pytest.raises(TypeError, match="remove the fence"):
        stream.fence(None)  # type: ignore[arg-type]
    with pytest.raises(varve.Fenced):
        stream.append("late", shard=1)


def test_a_repeated_delete_is_not_found(stream: varve.Stream) -> None:
    stream.delete()
    with pytest.raises(varve.NotFound):
        stream.delete()


def test_a_new_filter_needs_a_confirmation(client: varve.Client, name: str, stream: varve.Stream) -> None:
    queue = client.queue(name, "workers")
    queue.configure()
    stream.append("job")
    with pytest.raises(varve.ConfirmationRequired, match="1 unfinished job"):
        queue.configure(filter="role=user")
    queue.configure(filter="role=user", confirm=True)
    assert queue.info().filter == "role=user"
