package cli_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/loopback"
)

// Rows: T8, T9, N2, N4. All machines are gone: another cluster goes on from the bucket.
func TestRestore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	listen, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	serve := func(data string) *server {
		return newSingle(t, listen, "--data", filepath.Join(dir, data), "--objects", "dir://"+filepath.Join(dir, "objects"),
			"--auto-create", "--wal-budget", "64MiB", "--segment-age", "1s").up()
	}
	restore := func(data string, more ...string) result {
		return varve(t, "", "", append([]string{"restore", "--yes", "--from", "dir://" + filepath.Join(dir, "objects"), "--data", filepath.Join(dir, data)}, more...)...)
	}

	s := serve("old")
	good(t, listen, "one\ntwo\n", "append", "logs/app", "--ack", "archive")
	good(t, listen, "secret\n", "append", "logs/dead", "--ack", "archive")
	good(t, listen, "", "stream", "delete", "logs/dead", "--yes")
	s.Kill()
	if err := os.RemoveAll(filepath.Join(dir, "old")); err != nil {
		t.Fatal(err)
	}

	if r := restore("new", "--dry-run"); r.code != 0 || !strings.Contains(r.out, "logs/app") || strings.Contains(r.out, "logs/dead") {
		t.Errorf("dry run: %+v", r)
	}
	if r := restore("new", "--dry-run", "--memory-limit=1GiB"); !strings.Contains(r.err, "heap=768MiB") {
		t.Errorf("a restore with 1GiB logs %q, want a heap limit of 768MiB", r.err)
	}
	if r := restore("new"); r.code != 0 || !restoresRecords(r.out, 2) {
		t.Fatalf("%+v", r)
	}
	if r := restore("new"); r.code != 1 || !strings.Contains(r.err, "already") {
		t.Errorf("over a living cluster: %+v", r)
	}
	serve("new")
	if got := good(t, listen, "", "read", "logs/app", "--from", "start"); got != "one\ntwo\n" {
		t.Errorf("%q", got)
	}
	var r result
	for end := time.Now().Add(patience); ; pause(end) { // the old server may have been killed in the middle of the delete
		r = varve(t, "", "", "fsck", "--from", "dir://"+filepath.Join(dir, "objects"))
		if r.code == 0 && strings.Contains(r.out, "\n0 faults") {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("%+v", r)
		}
	}
	good(t, listen, "three\n", "append", "logs/app", "--ack", "archive")
	good(t, listen, "", "stream", "create", "logs/dead")
	good(t, listen, "another\n", "append", "logs/dead")
	for stream, want := range map[string]string{"logs/app": "one\ntwo\nthree\n", "logs/dead": "another\n"} {
		if got := good(t, listen, "", "read", stream, "--from", "start"); got != want {
			t.Errorf("%s: %q", stream, got)
		}
	}
}

// Rows: T4, T8, T9, N1, B181. A snapshot brings back settings and streams without records; what was
// deleted after it stays deleted, what was created again is empty of the old.
func TestRestoreFromASnapshot(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	listen, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	serve := func(data, objects string) *server {
		return newSingle(t, listen, "--data", filepath.Join(dir, data), "--objects", "dir://"+filepath.Join(dir, objects),
			"--wal-budget", "64MiB", "--segment-age", "1s", "--sweep-interval", "200ms", "--sweep-grace", "0s").up()
	}
	restore := func(data string, more ...string) string {
		t.Helper()
		r := varve(t, "", "", append([]string{"restore", "--yes", "--from", "dir://" + filepath.Join(dir, "objects"), "--data", filepath.Join(dir, data)}, more...)...)
		if r.code != 0 {
			t.Fatalf("%+v", r)
		}
		return r.out
	}
	read := func(stream, want string) {
		t.Helper()
		if got := good(t, listen, "", "read", stream, "--from", "start"); got != want {
			t.Errorf("%s: %q, want %q", stream, got, want)
		}
	}
	none := func(streams ...string) {
		t.Helper()
		for _, stream := range streams {
			if r := varve(t, listen, "", "stream", "describe", stream); r.code == 0 {
				t.Errorf("%s is there: %s", stream, r.out)
			}
		}
	}

	s := serve("old", "objects")
	good(t, listen, "", "namespace", "create", "logs", "--create-on-append", "--default-shards", "2")
	good(t, listen, "", "stream", "create", "logs/empty")
	for _, stream := range []string{"logs/app", "logs/dead", "logs/again"} {
		good(t, listen, "", "stream", "create", stream, "--shards", "1")
		good(t, listen, "one\ntwo\n", "append", stream)
	}
	if out := good(t, listen, "", "snapshot", "create"); !strings.Contains(out, "1-1") || !strings.Contains(out, "4 streams") {
		t.Fatal(out)
	}
	good(t, listen, "three\n", "append", "logs/app", "--ack", "archive")
	good(t, listen, "", "stream", "delete", "logs/dead", "--yes")
	good(t, listen, "", "stream", "delete", "logs/again", "--yes")
	good(t, listen, "", "stream", "create", "logs/again", "--shards", "1")
	good(t, listen, "new\n", "append", "logs/again", "--ack", "archive")
	good(t, listen, "", "stream", "create", "logs/later", "--shards", "1")
	good(t, listen, "late\n", "append", "logs/later", "--ack", "archive")
	s.Kill()
	if err := os.RemoveAll(filepath.Join(dir, "old")); err != nil {
		t.Fatal(err)
	}

	// That very moment, in a bucket of its own.
	into := "dir://" + filepath.Join(dir, "copied")
	out := restore("copy", "--snapshot", "1-1", "--into", into)
	if !restoresRecords(out, 2) || restoresRecords(out, 3) || !strings.Contains(out, "not restored: logs/later") || !strings.Contains(out, "2 streams deleted after the snapshot") {
		t.Error(out)
	}
	if r := varve(t, "", "", "restore", "--from", "dir://"+filepath.Join(dir, "objects"), "--data", filepath.Join(dir, "other"), "--into", into); r.code == 0 || !strings.Contains(r.err, "claimed") {
		t.Errorf("into a living cluster's bucket: %+v", r)
	}
	s = serve("copy", "copied")
	read("logs/app", "one\ntwo\n")
	none("logs/dead", "logs/again", "logs/later")
	if out := good(t, listen, "", "stream", "describe", "logs/empty"); !strings.Contains(out, "shards          2") {
		t.Error(out)
	}
	good(t, listen, "other\n", "append", "logs/app", "--ack", "archive")
	read("logs/app", "one\ntwo\nother\n")
	s.Kill()

	// All that the bucket has, with the settings of the snapshot.
	if out := restore("new"); !restoresRecords(out, 3) || !strings.Contains(out, "snapshot 1-1") {
		t.Error(out)
	}
	serve("new", "objects")
	read("logs/app", "one\ntwo\nthree\n")
	read("logs/again", "new\n")
	read("logs/later", "late\n")
	none("logs/dead")
	if out := good(t, listen, "", "namespace", "list"); !strings.Contains(out, "logs") {
		t.Error(out)
	}
	good(t, listen, "made by use\n", "append", "logs/fresh")
	good(t, listen, "", "stream", "undelete", "logs/dead", "--snapshot", "1-1")
	read("logs/dead", "one\ntwo\n")
	if out := good(t, listen, "", "snapshot", "list"); !strings.Contains(out, "1-1") {
		t.Error(out)
	}
	good(t, listen, "", "snapshot", "delete", "1-1", "--yes")
	if r := varve(t, "", "", "fsck", "--from", "dir://"+filepath.Join(dir, "objects")); !regexp.MustCompile(`(?m)^\d+ faults?$`).MatchString(r.out) {
		t.Errorf("%+v", r)
	}
}

// Rows: T8. The same for three brokers: two are started and wait until the third one's
// machine has restored.
func TestRestoreThreeBrokers(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	good(t, c.all, "one\ntwo\n", "append", "logs/app", "--ack", "archive")
	noErrors(t, c.Wipe())
	c.servers[1].Start()
	c.servers[2].Start()
	c.servers[1].says("waiting for `varve restore`")
	if out, _, err := c.servers[0].Restore(t.Context(), "--yes"); err != nil || !restoresRecords(out, 2) {
		t.Fatalf("restore = %q, %v, want a shard with 2 records", out, err)
	}
	c.restart(0)
	c.servers[1].await()
	c.servers[2].await()
	good(t, c.all, "three\n", "append", "logs/app")
	for _, s := range c.servers {
		if got := good(t, s.address, "", "read", "logs/app", "--from", "start"); got != "one\ntwo\nthree\n" {
			t.Errorf("through %s: %q", s.address, got)
		}
	}
}

// Rows: T8, U2. A restore that is killed, again and again, is taken up by the next; and it
// writes by the format level that the old cluster had, or not at all.
func TestU2_RestoreIsTakenUpAgain(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	listen, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	later := []string{"--test-features", "zip=1"}
	objects := "dir://" + filepath.Join(dir, "objects")
	serve := func(data string) *server {
		return newSingle(t, listen, append(later, "--data", filepath.Join(dir, data), "--objects", objects, "--auto-create", "--wal-budget", "64MiB")...).up()
	}
	s := serve("old")
	for i := range 20 {
		good(t, listen, fmt.Sprintln(i), "append", fmt.Sprint("logs/", i), "--ack", "archive")
	}
	good(t, listen, "", "feature", "finalize", "zip")
	good(t, listen, "", "snapshot", "create")
	s.Kill()

	args := []string{"restore", "--yes", "--from", objects, "--data", filepath.Join(dir, "new")}
	if r := varve(t, "", "", args...); r.code == 0 || !strings.Contains(r.err, "feature zip") {
		t.Errorf("by an older release: %+v", r)
	}
	args = append(args, later...)
	for _, wait := range []time.Duration{100 * time.Millisecond, 600 * time.Millisecond, 2 * time.Second, 5500 * time.Millisecond} { // the old one's deletes are waited out meanwhile
		p := begin(t, "", nil, args...)
		time.Sleep(wait)
		p.signal(syscall.SIGKILL)
		p.end()
	}
	if r := varve(t, "", "", args...); r.code != 0 && !strings.Contains(r.err, "already") { // it may have ended before it was killed
		t.Fatalf("%+v", r)
	}
	serve("new")
	for i := range 20 {
		if got := good(t, listen, "", "read", fmt.Sprint("logs/", i)); got != fmt.Sprintln(i) {
			t.Errorf("logs/%d: %q", i, got)
		}
	}
	if out := good(t, listen, "", "feature", "list"); !strings.Contains(out, "finalized") {
		t.Error(out)
	}
}

// Rows: T4, T8. What a restore of a snapshot left behind does not come back with the next
// restore; and what is left of a snapshot that never was one goes.
func TestRestoreAfterARestoredSnapshot(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	listen, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	objects := filepath.Join(dir, "objects")
	in := func(data string, do func()) {
		s := newSingle(t, listen, "--data", filepath.Join(dir, data), "--objects", "dir://"+objects,
			"--auto-create", "--wal-budget", "64MiB", "--sweep-interval", "200ms").up()
		do()
		s.Kill()
	}
	restore := func(data string, more ...string) {
		t.Helper()
		if r := varve(t, "", "", append([]string{"restore", "--yes", "--from", "dir://" + objects, "--data", filepath.Join(dir, data)}, more...)...); r.code != 0 {
			t.Fatalf("%+v", r)
		}
	}
	in("first", func() {
		good(t, listen, "one\n", "append", "logs/app")
		good(t, listen, "", "snapshot", "create")
		good(t, listen, "wrong\n", "append", "logs/app", "--ack", "archive")
	})
	left := filepath.Join(objects, "snapshots", "0000000000000001-0000000000000009-0000000000000009")
	if err := errors.Join(os.Mkdir(left, 0o700), os.WriteFile(filepath.Join(left, "0000000000000000.part"), []byte("half"), 0o600)); err != nil {
		t.Fatal(err)
	}
	restore("second", "--snapshot", "1-1")
	in("second", func() {
		good(t, listen, "", "snapshot", "create")
		for end := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
			if list, _ := filepath.Glob(left + "/*"); len(list) == 0 {
				break
			}
			if time.Now().After(end) {
				t.Error("half a snapshot stays for ever")
				break
			}
		}
	})
	restore("third")
	in("third", func() {
		if got := good(t, listen, "", "read", "logs/app", "--from", "start"); got != "one\n" {
			t.Errorf("%q", got)
		}
	})
}

// restoresRecords reports whether the output of a restore lists a shard with n records from offset 0.
func restoresRecords(out string, n int) bool {
	return regexp.MustCompile(fmt.Sprintf(`(?m)^\S+ +\d+ +%d +0 +%[1]d `, n)).MatchString(out)
}
