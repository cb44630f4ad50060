package queue

import (
	"errors"
	"strings"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
)

func TestFilterMatches(t *testing.T) {
	headers := []batch.Header{
		{Key: "role", Value: []byte("user")}, {Key: "tag", Value: []byte("a")}, {Key: "tag", Value: []byte("b, c")}, {Key: "empty"},
	}
	for text, want := range map[string]bool{
		"": true, "role=user": true, " role = user ": true, "role=agent": false, "role=agent|user": true, "Role=user": false,
		"role!=agent": true, "role!=agent|user": false, "absent!=x": true, "absent=x": false,
		"empty": true, "!empty": false, "!absent": true, "tag=a": true, "tag=b%2C%20c": true, "tag!=a": false,
		"role=user,tag=a": true, "role=user,tag=z": false, "role,role!=agent": true,
	} {
		filter, err := ParseFilter(text)
		if got := filter.Matches(headers); err != nil || got != want {
			t.Errorf("%q matches: %t (error %v), want %t", text, got, err, want)
		}
	}
}

func TestFilterRefusesOtherSyntaxes(t *testing.T) {
	for _, text := range []string{
		" ", ",", "role=user,", "role=", "=user", "role==user", `role="user"`, "role in (a)", "n>5", "role=us*", "a=1&b=2", "a=1 and b=2",
		"!role=user", "role=a||b", "role=%zz", "role=a,role=b", "role=\xff", strings.Repeat("a", 1025), strings.Repeat("!a,", 16) + "a",
	} {
		if _, err := ParseFilter(text); !errors.Is(err, meta.ErrInvalid) {
			t.Errorf("%.30q: the error is %v, want %v", text, err, meta.ErrInvalid)
		}
	}
}

func FuzzParseFilter(f *testing.F) {
	f.Add("role=user|admin,!draft,lang!=d%65")
	f.Fuzz(func(t *testing.T, text string) {
		if filter, err := ParseFilter(text); err == nil && text != "" && len(filter) != strings.Count(text, ",")+1 {
			t.Errorf("%q has %d conditions", text, len(filter))
		}
	})
}
