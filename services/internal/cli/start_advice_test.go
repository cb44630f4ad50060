package cli_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// stoppedServer returns the data directory of a server that has archived one record.
func stoppedServer(t *testing.T) (data string) {
	data = filepath.Join(t.TempDir(), "data")
	s := dev(t, "--data", data)
	good(t, s.address, "one\n", "append", "a/b", "--ack", "archive")
	s.stop()
	return data
}

// Following the advice of each error of the log leads to a server that has its archived
// record and takes new ones.
func TestStartAdviceOfTheLog(t *testing.T) {
	t.Parallel()
	other := stoppedServer(t)
	files := func(t *testing.T, data, pattern string) []string {
		found, err := filepath.Glob(filepath.Join(data, pattern))
		if err != nil || len(found) == 0 {
			t.Fatalf("%s = %q, %v, want some files", pattern, found, err)
		}
		return found
	}
	type step func(t *testing.T, data string)
	each := func(pattern string, change func(string) error) step {
		return func(t *testing.T, data string) {
			for _, file := range files(t, data, pattern) {
				noErrors(t, change(file))
			}
		}
	}
	overwrite := func(file string) error { return os.WriteFile(file, []byte("garbage"), 0o600) }
	fromOther := func(pattern, to string) step {
		return func(t *testing.T, data string) {
			content, err := os.ReadFile(files(t, other, pattern)[0])
			noErrors(t, err, os.WriteFile(filepath.Join(data, to), content, 0o600))
		}
	}
	moveLogOut := each("*", func(file string) error {
		if name := filepath.Base(file); name == "catalog" || name == "objects" {
			return nil
		}
		return os.RemoveAll(file)
	})
	salvage := func(t *testing.T, data string) {
		if r := varve(t, "", "", "wal", "inspect", data); r.code == 2 || r.out+r.err == "" {
			t.Errorf("wal inspect: exit code %d: %s", r.code, r.err)
		}
		has(t, good(t, "", "", "wal", "salvage", data), "--yes")
		good(t, "", "", "wal", "salvage", data, "--yes")
	}
	salvageNothing := func(t *testing.T, data string) {
		has(t, varve(t, "", "", "wal", "salvage", data).err, "move everything but catalog and objects out")
		moveLogOut(t, data)
	}
	olderState := func(t *testing.T, data string) {
		old := t.TempDir()
		noErrors(t, os.CopyFS(old, os.DirFS(data)))
		dev(t, "--data", data).stop()
		dev(t, "--data", data).stop()
		moveLogOut(t, data)
		noErrors(t, os.RemoveAll(filepath.Join(old, "catalog")), os.RemoveAll(filepath.Join(old, "objects")), os.CopyFS(data, os.DirFS(old)))
	}
	foreignFile := filepath.Join("wal", strings.Replace(filepath.Base(files(t, other, "wal/*")[0]), "00", "07", 1))
	for name, test := range map[string]struct {
		fault  step
		advice string
		follow step
	}{
		"lost log files":       {each("wal/*", os.Remove), "varve wal salvage", salvageNothing},
		"mixed directories":    {fromOther("storage-id", "storage-id"), "move everything but catalog and objects out", moveLogOut},
		"older directory":      {olderState, "but catalog and objects aside", moveLogOut},
		"foreign log file":     {fromOther("wal/*", foreignFile), "move it away", each(foreignFile, os.Remove)},
		"lost superblocks":     {each("superblock.*", os.Remove), "varve wal salvage", salvage},
		"corrupt superblocks":  {each("superblock.*", overwrite), "varve wal salvage", salvage},
		"corrupt storage id":   {each("storage-id", overwrite), "varve wal salvage", salvage},
		"corrupt checkpoint":   {each("checkpoints/*", overwrite), "varve wal salvage", salvage},
		"overwritten log file": {each("wal/*", overwrite), "varve wal salvage", salvage},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			data := stoppedServer(t)
			test.fault(t, data)
			r := varve(t, "", "", serverArgs(data)...)
			if r.code != 1 || !strings.Contains(r.err, test.advice) {
				t.Fatalf("exit code %d, want 1 and %q: %s", r.code, test.advice, r.err)
			}
			test.follow(t, data)
			s := dev(t, "--data", data)
			if !strings.Contains(good(t, s.address, "", "cluster", "status"), " 0 offline") {
				abandon := regexp.MustCompile("`varve (shard abandon [^`]+)`").FindStringSubmatch(r.err)
				if abandon == nil {
					t.Fatalf("the shard is offline, and the error did not say what to do: %s", r.err)
				}
				t.Log(varve(t, s.address, "", strings.Fields(abandon[1])...)) // the shard may have recovered meanwhile
			}
			good(t, s.address, "two\n", "append", "a/b")
			wantRecords(t, s, "a/b", "one\ntwo\n")
			s.stop()
		})
	}
}

// Wherever a start runs out of descriptors, the error says so, and a higher limit cures it.
func TestStartAdviceOfTheOpenFileLimit(t *testing.T) {
	t.Parallel()
	data, refused := stoppedServer(t), 0
	outcome := regexp.MustCompile(`(?m)^varve(:| is ready).*\n`)
	for limit := 8; limit <= 64; limit++ {
		args := append([]string{"-c", fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, limit), binary}, serverArgs(data)...)
		p := &process{t: t, cmd: exec.Command("sh", args...), done: make(chan struct{})}
		p.cmd.Stderr = &p.err
		noErrors(t, p.cmd.Start())
		for end := time.Now().Add(patience); !outcome.MatchString(p.err.String()) && time.Now().Before(end); {
			time.Sleep(5 * time.Millisecond)
		}
		_ = p.cmd.Process.Signal(syscall.SIGTERM) // it may have ended
		p.end()
		if strings.Contains(p.err.String(), "varve is ready") {
			break
		}
		refused++
		if _, text, _ := strings.Cut(p.err.String(), "varve: "); !strings.Contains(text, "ulimit -n") || regexp.MustCompile(`damaged|corrupt|salvage`).MatchString(text) {
			t.Errorf("with %d open files: want advice on the limit, got %s", limit, p.err.String())
		}
	}
	if refused == 0 {
		t.Error("no limit was too low")
	}
	s := dev(t, "--data", data)
	wantRecords(t, s, "a/b", "one\n")
	s.stop()
}
