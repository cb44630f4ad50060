package cli_test

import "testing"

func TestReadAsGroupPassesPurgedCopies(t *testing.T) {
	t.Parallel()
	s := dev(t, "--ephemeral")
	good(t, s.address, "", "stream", "create", "g/source")
	good(t, s.address, "", "stream", "create", "g/feed", "--feed", "source")
	good(t, s.address, "a\nb\n", "append", "g/source")
	good(t, s.address, "", "read", "g/feed", "--group", "indexer", "--follow", "--limit", "1")
	good(t, s.address, "", "stream", "delete", "g/source", "--purge", "--yes")
	for range 2 {
		if got := good(t, s.address, "", "read", "g/feed", "--group", "indexer"); got != "" {
			t.Errorf("the group reads %q, want nothing", got)
		}
		good(t, s.address, "", "trim", "g/feed", "2", "--yes")
	}
}

func TestReadAsGroupStoresASkipThatNoRecordFollows(t *testing.T) {
	t.Parallel()
	s := dev(t, "--ephemeral")
	good(t, s.address, "a\nb\n", "append", "g/s")
	good(t, s.address, "", "read", "g/s", "--group", "indexer", "--limit", "1")
	good(t, s.address, "", "trim", "g/s", "2", "--yes")
	good(t, s.address, "", "read", "g/s", "--group", "indexer", "--skip-trimmed")
	good(t, s.address, "", "read", "g/s", "--group", "indexer")
}

func TestEveryViewOfAGroupNamesItsTrimmedRecords(t *testing.T) {
	t.Parallel()
	s := dev(t, "--ephemeral")
	good(t, s.address, "a\nb\nc\n", "append", "g/s")
	good(t, s.address, "", "consume", "g/s", "--group", "indexer", "--limit", "1")
	good(t, s.address, "", "trim", "g/s", "3", "--yes")
	has(t, good(t, s.address, "", "group", "list"), "2 trimmed before the group read them")
	has(t, good(t, s.address, "", "group", "describe", "g/indexer"), "2 trimmed before the group read them")
}
