package broker

import (
	"reflect"
	"testing"
)

// Go rounds an allocation up to a size class, so one more field can cost every idle stream 64 bytes.
func TestAShardKeepsItsSizeClass(t *testing.T) {
	const sizeClass = 512
	if got := reflect.TypeFor[shard]().Size(); got > sizeClass {
		t.Errorf("a shard has %d bytes, want at most %d: put fields that an idle shard does not need behind a pointer", got, sizeClass)
	}
}
