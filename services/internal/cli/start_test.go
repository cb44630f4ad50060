package cli_test

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// serverArgs are the arguments of a single server on a free port.
func serverArgs(data string, more ...string) []string {
	return append([]string{"dev", "--listen", "127.0.0.1:0", "--wal-budget", "64MiB", "--data", data}, more...)
}

// startFails checks that a command ends with an exit code and an error that has the text and
// does not speak of corruption. It returns the error.
func startFails(t *testing.T, code int, text string, args ...string) string {
	t.Helper()
	r := varve(t, "", "", args...)
	_, last, _ := strings.Cut(r.err, "varve: ")
	if r.code != code || !strings.Contains(last, text) || regexp.MustCompile(`damaged|corrupt|backup`).MatchString(last) {
		t.Fatalf("varve %v: exit code %d, want %d and %q: %s", args, r.code, code, text, r.err)
	}
	return last
}

func noErrors(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func wantAbsent(t *testing.T, paths ...string) {
	t.Helper()
	for _, path := range paths {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s was created", path)
		}
	}
}

func wantRecords(t *testing.T, s *server, stream, want string) {
	t.Helper()
	if got := good(t, s.address, "", "read", stream, "--from", "start"); got != want {
		t.Errorf("records of %s = %q, want %q", stream, got, want)
	}
}

// Each mistake is named, and following the advice leads to a server that has its records.
func TestStartAdvice(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	objects := []string{"--objects", "dir://" + at("bucket")}
	args := serverArgs(at("data"), objects...)
	works := func() {
		t.Helper()
		s := dev(t, args[3:]...) // without the command and the address
		wantRecords(t, s, "a/b", "one\n")
		s.stop()
	}
	s := dev(t, args[3:]...) // without the command and the address
	good(t, s.address, "one\n", "append", "a/b", "--ack", "archive")
	startFails(t, 1, "stop that process", args...)
	startFails(t, 1, "choose another port", append(args, "--listen", s.address)...)
	s.stop()

	startFails(t, 1, "created with dir://"+at("bucket"), append(args, "--objects", "dir://"+at("bukcet"))...)
	startFails(t, 1, "holds no claim", serverArgs(at("data"))...)
	wantAbsent(t, at("bukcet"), at("data/objects"))
	startFails(t, 1, "correct --data", serverArgs(at("dtaa"), objects...)...)
	startFails(t, 1, "start the broker under that name", append(args, "--broker", "other")...)
	works()

	for folder, advice := range map[string]string{"bucket": "mount the bucket's volume", "data/catalog": "mount the volume of"} {
		noErrors(t, os.Rename(at(folder), at("volume")), os.Mkdir(at(folder), 0o700))
		startFails(t, 1, advice, args...)
		noErrors(t, os.Remove(at(folder)), os.Rename(at("volume"), at(folder))) // the mount point is still empty
	}
	for _, folder := range []string{"data/wal", "data/checkpoints"} {
		noErrors(t, os.Rename(at(folder), at("volume")), os.Mkdir(at(folder), 0o700))
		has(t, varve(t, "", "", args...).err, at(folder)+" is empty: if its volume is not mounted")
		noErrors(t, os.Remove(at(folder)), os.Rename(at("volume"), at(folder)))
	}
	for _, folder := range []string{"data", "data/wal", "data/catalog/member/wal"} {
		noErrors(t, os.Rename(at(folder), at("volume")), os.Symlink(at("unmounted"), at(folder)))
		startFails(t, 1, "mount that volume", args...)
		noErrors(t, os.Remove(at(folder)), os.WriteFile(at(folder), nil, 0o600))
		startFails(t, 1, "move that file away", args...)
		noErrors(t, os.Remove(at(folder)), os.Rename(at("volume"), at(folder)))
	}
	works()

	noErrors(t, os.Rename(at("bucket"), at("moved")))
	args = serverArgs(at("data"), "--objects", "dir://"+at("moved"))
	works()

	noErrors(t, os.RemoveAll(at("moved/claims")))
	code := regexp.MustCompile(`--adopt-bucket (\w+)`).FindStringSubmatch(startFails(t, 1, "--adopt-bucket", args...))[1]
	args = append(args, "--adopt-bucket", code)
	works()
}

func TestMissingPermissionIsNamed(t *testing.T) {
	t.Parallel()
	const nobody = 65534
	dir, err := os.MkdirTemp("", "varve-permission-")
	noErrors(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	program, user := binary, &syscall.SysProcAttr{}
	if os.Geteuid() == 0 { // root is never refused
		user.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
		noErrors(t, os.Chown(dir, nobody, nobody))
		// That user may have no access to the directory of the shared binary. The copy is made by another
		// process, because a file that this one writes while it forks cannot be executed (ETXTBSY).
		program = filepath.Join(dir, "varve")
		noErrors(t, exec.Command("cp", binary, program).Run(), os.Chmod(program, 0o755))
	}
	data := filepath.Join(dir, "data")
	outcome := regexp.MustCompile(`(?m)^varve(:| is ready).*\n`)
	// start returns the server's output up to its end, which a signal brings about once it serves.
	start := func() string {
		p := &process{t: t, cmd: exec.Command(program, serverArgs(data)...), done: make(chan struct{})}
		p.cmd.SysProcAttr, p.cmd.Stderr = user, &p.err
		noErrors(t, p.cmd.Start())
		defer func() { _ = p.cmd.Process.Kill() }()
		for end := time.Now().Add(patience); !outcome.MatchString(p.err.String()) && time.Now().Before(end); {
			time.Sleep(5 * time.Millisecond)
		}
		_ = p.cmd.Process.Signal(syscall.SIGTERM) // it may have ended
		p.end()
		return p.err.String()
	}
	noErrors(t, os.Chmod(dir, 0o500))
	has(t, start(), "create "+data+" for this user")
	noErrors(t, os.Chmod(dir, 0o700))
	has(t, start(), "is ready")
	noErrors(t, os.Chmod(dir, 0o500))
	defer func() { _ = os.Chmod(dir, 0o700) }()
	for _, name := range []string{".", "catalog/member/snap/db", "catalog/member/wal", "wal", "superblock.a", "objects"} {
		noErrors(t, os.Chmod(filepath.Join(data, name), 0))
		if out := start(); !strings.Contains(out, "ownership") || strings.Contains(out, "damaged") {
			t.Errorf("without access to %s: want advice on ownership, got %s", name, out)
		}
		noErrors(t, os.Chmod(filepath.Join(data, name), 0o700))
	}
	noErrors(t, os.Mkdir(filepath.Join(data, "objects", "lost+found"), 0), os.Mkdir(filepath.Join(data, "catalog", "lost+found"), 0))
	has(t, start(), "is ready")
}

func TestUnusualPathsInEveryCommand(t *testing.T) {
	t.Chdir(t.TempDir())
	const odd = "my [vol] 100% #1?"
	for _, name := range []string{"data", "wal", "checkpoints", "catalog", "objects", "restored"} {
		noErrors(t, os.MkdirAll(filepath.Join(odd, name, "lost+found"), 0o700))
	}
	data := "link " + odd
	noErrors(t, os.Symlink(filepath.Join(odd, "data"), data))
	for _, name := range []string{"wal", "checkpoints", "catalog", "objects"} {
		noErrors(t, os.Symlink("../"+name, filepath.Join(data, name)))
	}
	for i, want := range []string{"x\n", "x\nx\n"} { // One record goes into a segment, and one into a pack.
		s := dev(t, "--data", data+"/", "--shared-below", []string{"0", "8MiB"}[i])
		good(t, s.address, "x\n", "append", "a/b", "--ack", "archive")
		wantRecords(t, s, "a/b", want)
		s.stop()
	}
	absolute, err := filepath.Abs(filepath.Join(data, "objects"))
	noErrors(t, err)
	good(t, "", "", "wal", "inspect", data+"/", "--summary")
	segments, err := fs.Glob(os.DirFS(absolute), "streams/a/b/*/*/*.seg")
	if err != nil || len(segments) == 0 {
		t.Fatalf("segments = %q, %v, want some", segments, err)
	}
	for _, objects := range []string{"dir://" + absolute, "dir:" + data + "/objects/"} {
		has(t, good(t, "", "", "fsck", "--from", objects), "1 shard,", "0 faults")
		good(t, "", "", "segment", "inspect", "--objects", objects, segments[0])
	}
	into := "dir:" + odd + "/copy"
	good(t, "", "", "restore", "--from", "dir://"+absolute, "--into", into, "--data", odd+"/restored/")
	wantRecords(t, dev(t, "--data", odd+"/restored", "--objects", into), "a/b", "x\nx\n")
}

func TestRestoreFromNoClusterCreatesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	s := dev(t, "--data", at("live"))
	noErrors(t, os.Mkdir(at("empty"), 0o700))
	for from, text := range map[string]string{"missing": "does not exist", "empty": "holds no cluster", "live": "holds no cluster"} {
		for _, more := range [][]string{nil, {"--dry-run"}, {"--into", "dir://" + at("into")}} {
			startFails(t, 1, text, append([]string{"restore", "--from", "dir://" + at(from), "--data", at("new")}, more...)...)
		}
	}
	startFails(t, 1, "does not exist", "restore", "--data", at("new"))
	startFails(t, 2, "check the path", "fsck", "--from", "dir://"+at("missing"))
	startFails(t, 1, "no snapshot 9-9", "restore", "--from", "dir://"+at("live/objects"), "--data", at("new"), "--snapshot", "9-9")
	s.stop()
	startFails(t, 1, "restore into an empty data directory", "restore", "--data", at("live"))
	wantAbsent(t, at("missing"), at("new"), at("into"), at("empty/.varve"), at("live/.varve"))
	if claims, err := os.ReadDir(at("live/objects/claims")); err != nil || len(claims) != 1 {
		t.Errorf("claims after the refused restores = %v, %v, want the first one alone", claims, err)
	}
}

// The advice to a broker that is added to a cluster wrongly leads to a running broker.
func TestAdviceToAJoiningBroker(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, "--insecure")
	good(t, c.all, "one\n", "append", "a/b")

	c.added(c.AddBroker(t.Context())).AddFlags("--broker", "broker-1")
	has(t, c.servers[1].refused(), "a name of its own with --broker", c.servers[0].address)
	if strings.Contains(c.servers[0].Output(), "registration") {
		t.Errorf("the running broker lost its registration: %s", c.servers[0].Output())
	}
	c.servers[1].AddFlags("--broker", "broker-2")
	c.restart(1)

	c.kill(1) // its disk is replaced at once
	noErrors(t, os.RemoveAll(c.Data(1)))
	c.restart(1)

	third := c.added(c.AddMember(t.Context()))
	third.AddFlags("--catalog-peers", strings.Join(c.Members(), ",")+"/")
	third.Start()
	c.servers[2].end()
	advice := regexp.MustCompile("`varve (cluster member add [^`]+)`").FindStringSubmatch(c.servers[2].Output())
	if advice == nil {
		t.Fatalf("a member that was not added gets no advice: %s", c.servers[2].Output())
	}
	good(t, c.servers[0].address, "", strings.Fields(advice[1])...)
	c.restart(2)
	wantRecords(t, c.servers[2], "a/b", "one\n")
}

func TestSignalEndsTheWaitForTheCatalog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	c.servers[0].Start()
	has(t, c.servers[0].says("waiting for a majority"), strings.TrimPrefix(c.Members()[1], "broker-2="), "connection refused")
	c.servers[0].stop()
}

func TestConnectedProducerOutlastsTheOpenFileLimit(t *testing.T) {
	t.Parallel()
	s := newDev(t, "--data", t.TempDir()).under("ulimit -n 128").up()
	address := s.address
	good(t, address, "", "stream", "create", "a/b")
	producer := begin(t, address, nil, "append", "a/b", "--ack", "archive")
	for range 200 {
		conn, err := net.Dial("tcp", address)
		noErrors(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		_, err = fmt.Fprint(conn, "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
		noErrors(t, err)
	}
	_, err := fmt.Fprintln(producer.in, "one")
	noErrors(t, err, producer.in.Close())
	if code := producer.end(); code != 0 {
		t.Errorf("the producer's exit code = %d, want 0: %s", code, producer.err.String())
	}
	wantRecords(t, s, "a/b", "one\n")
	s.stop()
	if log := s.Output(); strings.Contains(log, "too many open files") {
		t.Errorf("the server ran out of descriptors: %s", log)
	}
}
