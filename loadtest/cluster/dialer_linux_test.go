package cluster

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"testing"
)

// A connection is known by the process that holds it.
func TestOwnerOf(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = accepted.Close() }()
	file, err := c.(*net.TCPConn).File()
	if err != nil {
		t.Fatal(err)
	}
	heir := exec.Command("sleep", "600")
	heir.ExtraFiles = []*os.File{file}
	if err := errors.Join(heir.Start(), file.Close(), c.Close()); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = heir.Process.Kill()
		_ = heir.Wait()
	}()
	if got := ownerOf(accepted, []int{0, os.Getpid(), heir.Process.Pid}); got != 2 {
		t.Errorf("the connection belongs to %d", got)
	}
	if got := ownerOf(accepted, []int{os.Getpid()}); got != client {
		t.Errorf("without its process among them it belongs to %d", got)
	}
}
