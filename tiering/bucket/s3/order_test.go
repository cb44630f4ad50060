package s3

import (
	"strings"
	"testing"
)

func TestListingOrder(t *testing.T) {
	for listing, want := range map[string]bool{
		"log-2/a log/a log/b": true,  // byte order
		"log/a log/b log-2/a": true,  // folder order
		"a/ a/x a-b a/x":      false, // a key is repeated
		"a a0/x b":            true,
		"b a/x c":             true, // the keys of a folder come before a subfolder
		"a/x/1 b/x/1":         true,
		"a/2 a/1":             false,
		"a/1 a/1":             false,
		"b c/x a":             false,
		"a/x/1 a/y/1 a/x/2":   false, // a folder is entered twice
	} {
		var o order
		got := true
		for key := range strings.FieldsSeq(listing) {
			got = got && o.next(key)
		}
		if got != want {
			t.Errorf("listing %q is accepted = %v, want %v", listing, got, want)
		}
	}
}
