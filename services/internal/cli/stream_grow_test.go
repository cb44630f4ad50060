package cli_test

import "testing"

func TestStreamUpdateAddsShards(t *testing.T) {
	t.Parallel()
	s := dev(t, "--data", t.TempDir())
	good(t, s.address, "old\n", "append", "m/s")
	refuses(t, s.address, "--retention-age", "stream", "update", "m/s", "--shards", "100", "--retention-age", "1s")
	good(t, s.address, "", "stream", "update", "m/s", "--shards", "70") // The refused command has added none.
	good(t, s.address, "new\n", "append", "m/s", "--shard", "69")
	has(t, good(t, s.address, "", "read", "m/s"), "old", "new")
	refuses(t, s.address, "cannot be removed", "stream", "update", "m/s", "--shards", "69")
	refuses(t, s.address, "1 to 256", "stream", "update", "m/s", "--shards", "0")
}
