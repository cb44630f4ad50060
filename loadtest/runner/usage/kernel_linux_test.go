package usage

import (
	"os"
	"testing"
)

func TestResident(t *testing.T) {
	if n, err := Resident(os.Getpid()); err != nil || n < 1<<20 {
		t.Errorf("this process has %d bytes: %v", n, err)
	}
	if _, err := Resident(0); err == nil {
		t.Error("no process has memory")
	}
}
