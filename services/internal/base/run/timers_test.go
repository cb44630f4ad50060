package run

import (
	"context"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimersAreCheckedAgainstEachOther(t *testing.T) {
	for args, want := range map[string]string{
		"--catalog-wait=1s --shutdown-delay=1m":                                       "",
		"--catalog-heartbeat=10ms --catalog-election-timeout=50ms --catalog-lease=3s": "",
		"--catalog-heartbeat=2s --catalog-election-timeout=10s --catalog-lease=22s":   "",
		"--catalog-election-timeout=5s --catalog-lease=12s --catalog-wait=5s":         "--catalog-wait is 5s",

		"--shutdown-delay=-1s":            "must not be negative",
		"--catalog-heartbeat=0":           "must be 10ms to 2s",
		"--catalog-heartbeat=300ms":       "at least 1.5s",
		"--catalog-election-timeout=1.2s": "at least 5s",
		"--catalog-election-timeout=1h":   "to 10s",
		"--catalog-lease=3s":              "at least 4s",
		"--catalog-lease=4.5s":            "in steps of 1s",
	} {
		_, err := load(t, "", nil, strings.Fields(args)...)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error = %v, want %q", args, err, want)
		}
	}
}

func TestSecondSignalEndsADelayAndThirdTheProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals, hard := make(chan os.Signal, 2), make(chan struct{}, 1)
		ctx, cancel := context.WithCancelCause(t.Context())
		go watch(signals, nil, cancel, func() { hard <- struct{}{} })
		signals <- syscall.SIGTERM
		<-ctx.Done()
		time.AfterFunc(time.Second, func() {
			signals <- syscall.SIGTERM
			signals <- syscall.SIGTERM // An echo.
		})
		<-NextSignal(ctx)
		time.Sleep(time.Second)
		if len(hard) > 0 {
			t.Fatal("the second signal ended the process, want it to end only the delay")
		}
		signals <- syscall.SIGTERM
		<-hard
	})
}
