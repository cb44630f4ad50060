package servicetest_test

import (
	"os"
	"testing"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/servicetest"
)

func TestServe(t *testing.T) {
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	address, stop, err := servicetest.Serve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = stop() })
	client, err := sdk.Dial(address)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.Append(t.Context(), "logs/app", []sdk.Record{{Value: []byte("one")}}, sdk.AppendOptions{}); err != nil {
		t.Errorf("append to a stream that does not exist yet: %v", err)
	}
	if err := client.Close(); err != nil {
		t.Error(err)
	}
	if err := stop(); err != nil {
		t.Errorf("stop: %v", err)
	}
	if left, err := os.ReadDir(tmp); err != nil || len(left) > 0 {
		t.Errorf("temporary files after stop = %v, %v; want none", left, err)
	}
}
