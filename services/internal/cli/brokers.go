//go:build unix

package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// local is a cluster of several brokers on this machine, each a process of its own, so
// that one can be killed to see what happens.
type local struct {
	cmd  *cobra.Command
	cfg  *run.Config
	host string
	port int // of the first broker; the others follow
	size int

	objects string // URL of the bucket
}

// restartDelay is the time after which a broker that exited is started again.
const restartDelay = 3 * time.Second

func newLocal(cmd *cobra.Command, cfg *run.Config, size int) (*local, error) {
	host, port, err := net.SplitHostPort(cfg.Listen)
	if err != nil {
		return nil, &run.UsageError{Err: fmt.Errorf("--listen: %w", err)}
	}
	first, err := strconv.Atoi(port)
	if err != nil || first == 0 || size < 1 || size > 9 {
		return nil, &run.UsageError{Err: fmt.Errorf("--brokers must be between 1 and 9, and needs a --listen address with a port number other than 0")}
	}
	if strings.HasSuffix(cfg.Kafka.Listen, ":0") {
		return nil, &run.UsageError{Err: fmt.Errorf("--brokers needs a --kafka-listen address with a port number other than 0")}
	}
	objects, err := cfg.ObjectsOrDefault()
	return &local{cmd, cfg, host, first, size, objects}, err
}

func (l *local) name(i int) string { return "broker-" + strconv.Itoa(i+1) }

func (l *local) address(i int) string { return net.JoinHostPort(l.host, strconv.Itoa(l.port+i)) }

// url is where a member of the catalog listens: 100 and 200 above the brokers' ports.
func (l *local) url(i, above int) string {
	return "http://" + net.JoinHostPort(l.host, strconv.Itoa(l.port+i+above))
}

// run runs all brokers until ctx ends. ready is called once all of them answer.
func (l *local) run(ctx context.Context, ready func()) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var all sync.WaitGroup
	var served atomic.Bool
	stopErrors := make([]error, l.size)
	for i := range l.size {
		all.Go(func() {
			for ctx.Err() == nil {
				one := exec.CommandContext(ctx, program, l.arguments(i)...)
				one.Stdout, one.Stderr = l.cmd.OutOrStdout(), l.cmd.ErrOrStderr()
				one.Cancel = func() error { return one.Process.Signal(syscall.SIGTERM) }
				one.WaitDelay = l.cfg.ShutdownDelay + l.cfg.ShutdownTimeout + 5*time.Second
				err := one.Start()
				if err == nil {
					printLine(l.cmd.ErrOrStderr(), "started %s at %s, process id %d", l.name(i), l.address(i), one.Process.Pid)
					err = one.Wait()
				}
				if ctx.Err() == nil && !served.Load() && one.ProcessState.ExitCode() > 0 {
					fail(fmt.Errorf("%s did not start (%w): its error is above", l.name(i), err))
				}
				if ctx.Err() != nil && served.Load() && one.ProcessState.ExitCode() == 1 {
					stopErrors[i] = fmt.Errorf("%s did not stop cleanly: its error is above", l.name(i))
				}
				if ctx.Err() == nil {
					printLine(l.cmd.ErrOrStderr(), "%s exited (%v); restarting it in %s", l.name(i), one.ProcessState, unit.Duration(restartDelay))
					job.Sleep(ctx, restartDelay)
				}
			}
		})
	}
	for i := range l.size {
		for !answers(ctx, l.cfg.WithScheme(l.address(i))) && ctx.Err() == nil {
			job.Sleep(ctx, 50*time.Millisecond)
		}
	}
	if ctx.Err() == nil {
		served.Store(true)
		ready()
	}
	all.Wait()
	return cmp.Or(cmp.Or(stopErrors...), context.Cause(ctx))
}

// answers reports whether the server at an address has started.
func answers(ctx context.Context, address string) bool {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address+"/healthz", nil)
	if err != nil {
		return false
	}
	unverified := &tls.Config{InsecureSkipVerify: true} // The request carries no secret.
	response, err := (&http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: unverified}}).Do(request)
	if err != nil {
		return false
	}
	return response.Body.Close() == nil && response.StatusCode == http.StatusOK
}

// arguments are those of one broker: what was said on the command line, but for what
// must be its own.
func (l *local) arguments(i int) []string {
	own := map[string]string{
		"broker": l.name(i), "data": filepath.Join(l.cfg.Data, l.name(i)), "zone": strconv.Itoa(i + 1),
		"listen":         l.address(i),
		"catalog-listen": l.url(i, 200), "auto-create": strconv.FormatBool(l.cfg.AutoCreate),
	}
	var members []string
	for m := range l.size {
		members = append(members, l.name(m)+"="+l.url(m, 100))
	}
	own["catalog-peers"] = strings.Join(members, ",")
	own["memory-shared-by"] = strconv.Itoa(l.size)
	own["config"] = "" // The settings of the file are passed as flags, also if VARVE_CONFIG names it.
	if host, port, err := net.SplitHostPort(l.cfg.Admin); err == nil {
		if first, _ := strconv.Atoi(port); first != 0 {
			own["admin-listen"] = net.JoinHostPort(host, strconv.Itoa(first+i))
		}
	}
	if k := l.cfg.Kafka; k.Listen != "" {
		own["kafka-listen"], own["kafka-advertise"] = shiftPort(k.Listen, i), shiftPort(k.Advertise, i)
	}
	if l.cfg.Objects == "" {
		own["objects"] = l.objects
	}
	args := []string{"server"}
	l.cmd.Flags().Visit(func(f *pflag.Flag) {
		if _, set := own[f.Name]; !set && f.Name != "brokers" && f.Name != "ephemeral" {
			value := f.Value.String()
			if kind := f.Value.Type(); strings.HasPrefix(kind, "stringTo") || strings.HasSuffix(kind, "Slice") {
				value = value[1 : len(value)-1] // Maps and lists are printed in brackets.
			}
			args = append(args, "--"+f.Name+"="+value)
		}
	})
	for name, value := range own {
		args = append(args, "--"+name+"="+value)
	}
	return args
}
