package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"github.com/varve-io/varve/loadtest/cluster"
)

// useSDK runs a released SDK while its server is upgraded. Its token, a cursor and the version of a key
// come from the release, and must work with this tree.
func useSDK(ctx context.Context, b builds, dir string, command ...string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*cluster.Patience)
	defer cancel()
	s, err := newSingle(b, dir)
	if err != nil {
		return err
	}
	user := cli{servers: s.address, tokenFile: filepath.Join(dir, "token")}
	// A driver can be told to stop only once, so the queue and the group each need their own.
	d, worker := startDriver(ctx, user, command), startDriver(ctx, user, command)
	var cursor, version string
	err = s.serve(ctx, b.old, stopped, func(c cli) error {
		token := c.run(ctx, "token create app --scope read,append,consume,manage:app")
		if err := errors.Join(token.failure(), os.WriteFile(user.tokenFile, []byte(strings.TrimSpace(token.out)), 0o600), c.all(ctx, "namespace create app")); err != nil {
			return err
		}
		d.do("create app/s", `"number":1`)
		d.do("append app/s", `"value":"old"`, "0 0")
		cursor = d.do("read app/s", "", "0 0 - old", ".+")
		d.do("table app/table", `"number":2`)
		version = d.do("put app/table", `"key":"k","value":"old"`, ".+")
		return nil
	})
	if err == nil {
		err = s.serve(ctx, b.head, killed, func(c cli) error {
			if err := c.all(ctx, "feature finalize --all"); err != nil {
				return err
			}
			d.useStreams(cursor)
			d.useTable(version)
			d.do("consume app/s", `"key":"members","number":60`, "old", "new")
			worker.useQueue()
			return nil
		})
	}
	return errors.Join(err, d.close(), worker.close())
}

func (d *driver) useStreams(cursor string) {
	d.do("append app/s", `"value":"new","key":"k","expected":1`, "0 1")
	d.do("append app/s", `"expected":1`, "= condition_failed")
	d.do("read app/s", fmt.Sprintf(`"cursor":%q`, cursor), "0 1 k new", ".+")
	d.do("fence app/s", `"fence":"owner"`)
	d.do("append app/s", `"fence":"other"`, "= fenced")
	d.do("append other/s", "", "= permission_denied")
	d.do("create app/s", `"number":1`, "= already_exists")
	d.do("create app/batched", `"number":1`)
	d.do("produce app/batched", `"number":2`, "2")
	d.do("grow app/batched", `"number":3`)
	d.do("list app/b", "", "app/batched:3")
	d.do("close app/batched", "")
	d.do("append app/batched", "", "= stream_closed")
	d.do("read app/batched", `"follow":true`, `0 0 \S+ 0`, `0 1 \S+ 1`, ".+")
	d.do("delete app/batched", "")
}

func (d *driver) useTable(version string) {
	update := fmt.Sprintf(`"key":"k","value":"new","cursor":%q`, version)
	d.do("put app/table", update, ".+")
	d.do("put app/table", update, "= condition_failed")
	d.do("get app/table", `"key":"k"`, "new")
	d.do("watch app/table", `"number":1`, "k=new")
	d.do("add app/table", `"key":"n","value":"7"`, "7")
}

func (d *driver) useQueue() {
	d.do("create app/jobs", `"number":1`)
	d.do("append app/jobs", `"value":"delayed","number":3600`, "0 0")
	d.do("append app/jobs", `"value":"fail"`, "0 1")
	d.do("work app/jobs", "", "started fail 1", "started fail 2")
}

// A driver is a program that runs steps with an SDK. The release's loadtest/web/sdk_driver_test.go
// describes the protocol. After the first error it runs no more steps.
type driver struct {
	cmd    *exec.Cmd
	input  io.Writer
	output *bufio.Scanner
	log    strings.Builder
	err    error
}

func startDriver(ctx context.Context, user cli, command []string) *driver {
	d := &driver{cmd: exec.CommandContext(ctx, command[0], command[1:]...)}
	d.cmd.Env, d.cmd.Stderr = append(user.env(), "VARVE_CA="), &d.log
	in, inErr := d.cmd.StdinPipe()
	out, outErr := d.cmd.StdoutPipe()
	d.input, d.output, d.err = in, bufio.NewScanner(out), errors.Join(inErr, outErr, d.cmd.Start())
	return d
}

// do runs "OPERATION NAME" with more JSON fields, and returns the line that matched the last pattern.
// The step must print one line for each pattern, and then succeed unless that line was an outcome.
func (d *driver) do(step, fields string, patterns ...string) (last string) {
	if d.err != nil {
		return ""
	}
	op, name, _ := strings.Cut(step, " ")
	request := "{" + strings.TrimSuffix(fmt.Sprintf(`"op":%q,"name":%q,%s`, op, name, fields), ",") + "}"
	_, d.err = fmt.Fprintln(d.input, request)
	expect := func(pattern string) string {
		if d.err != nil {
			return ""
		}
		d.output.Scan() // At the end of the output the line is empty, which no pattern matches.
		line := d.output.Text()
		if strings.HasPrefix(line, "= ") != strings.HasPrefix(pattern, "= ") || !regexp.MustCompile("^"+pattern+"$").MatchString(line) {
			d.err = fmt.Errorf("%s printed %q, want a match for `%s`", request, line, pattern)
		}
		return line
	}
	for _, pattern := range patterns {
		last = expect(pattern)
	}
	if op == "consume" || op == "work" { // They run until they are told to stop.
		d.err = errors.Join(d.err, d.cmd.Process.Signal(syscall.SIGTERM))
	}
	if !strings.HasPrefix(last, "= ") {
		expect("= ok")
	}
	return last
}

// close ends the program, and returns the first error of its steps.
func (d *driver) close() error {
	if d.cmd.Process != nil {
		_ = d.cmd.Process.Kill() // It may have exited.
		_ = d.cmd.Wait()
	}
	if d.err != nil {
		return fmt.Errorf("%w\n%s", d.err, &d.log)
	}
	return nil
}
