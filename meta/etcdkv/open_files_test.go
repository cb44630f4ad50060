package etcdkv

import (
	"strings"
	"syscall"
	"testing"
)

func TestTheLimitOnOpenFilesIsNamedWhateverStepMeetsIt(t *testing.T) {
	why := syncNames("dir", func(string) error { return syscall.EMFILE })
	if err := refusal("dir", why, false); !strings.Contains(err.Error(), "ulimit -n") {
		t.Errorf("got %v, want advice on the limit", err)
	}
}
