package server

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// A test that panics or times out runs no cleanup. Its servers must not stay behind.
func TestAServerEndsWithItsCaller(t *testing.T) {
	const asCaller = "SERVER_TEST_CALLER"
	if os.Getenv(asCaller) != "" {
		serves := func(context.Context, string) bool { return true }
		p, err := Start(t.Context(), Options{Binary: "/bin/sleep", Args: []string{"600"}, Log: os.DevNull, Serves: serves})
		if err != nil {
			t.Fatal(err)
		}
		fmt.Print(p.PID())
		os.Exit(1)
	}
	caller := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$")
	caller.Env = append(os.Environ(), asCaller+"=1")
	out, _ := caller.Output()
	pid, err := strconv.Atoi(string(out))
	if err != nil {
		t.Fatalf("the caller printed %q, want a process id", out)
	}
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if !strings.Contains(string(stat), "(sleep) ") || strings.Contains(string(stat), "(sleep) Z") {
			return
		}
		if time.Now().After(deadline) {
			_ = syscall.Kill(pid, syscall.SIGKILL)
			t.Fatal("the server still runs, want it to end with its caller")
		}
	}
}
