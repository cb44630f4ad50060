package sdk_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/sdk"
)

func TestTokenFileFollowsItsFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "token")
		source := sdk.TokenFile(path)
		if _, err := source(t.Context()); !errors.Is(err, sdk.ErrUnauthenticated) {
			t.Errorf("without the file, the error is %v, want ErrUnauthenticated", err)
		}
		for _, step := range [][2]string{{"one\r\n", "one"}, {"", "one"}, {"two", "two"}, {"\xff\xfes\x00i\x00x\x00", "six"}} {
			if err := os.WriteFile(path, []byte(step[0]), 0o600); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			if got, err := source(t.Context()); got != step[1] || err != nil {
				t.Errorf("after writing %q, the token is %q with the error %v, want %q", step[0], got, err, step[1])
			}
		}
	})
}
