package access

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/meta"
)

func mustParse(t testing.TB, text string) scopes {
	t.Helper()
	list, err := parseScopes(strings.Fields(text))
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func action(verb Verb, object string) Action {
	namespace, stream, _ := strings.Cut(object, "/")
	return Action{verb, namespace, stream}
}

func TestAScopeGrantsNoMoreThanItSays(t *testing.T) {
	objects := strings.Fields("a a/b a/bc a/b/c a/b/c/d a/c ab ab/b")
	for target, want := range map[string]string{
		"a/b":   "a/b",
		"a/b/*": "a/b/c a/b/c/d",
		"a/b*":  "a/b a/bc a/b/c a/b/c/d",
		"a/*":   "a/b a/bc a/b/c a/b/c/d a/c",
		"a":     "a a/b a/bc a/b/c a/b/c/d a/c",
		"*":     strings.Join(objects, " "),
	} {
		list := mustParse(t, "manage:"+target)
		for _, object := range objects {
			if got, want := list.allow(action(Manage, object)), slices.Contains(strings.Fields(want), object); got != want {
				t.Errorf("manage:%s allows managing %s = %t, want %t", target, object, got, want)
			}
			for _, verb := range []Verb{Read, Append, Consume, Cluster, Tokens, Peer, Recover, "unknown"} {
				if list.allow(action(verb, object)) {
					t.Errorf("manage:%s allows %s on %s", target, verb, object)
				}
			}
		}
	}
	if mustParse(t, "all:a").allow(action(Cluster, "a/b")) {
		t.Error("all:a allows operating the shards of a/b")
	}
}

func TestInvalidScopesAreRefused(t *testing.T) {
	for _, text := range []string{
		"", "read", "read:", ":a", "read,:a", "write:a", "describe:a", "peer:*", "self:*", "recover:*", "cluster:a", "read:A", "read:a*", "read:*/b",
		"read:a/", "read:a/b/", "read:a/*/c", "read:a/b**", "read:a/../b", "read:a/b c", "read:/b", "read:" + meta.InternalNamespace, "read:a/" + strings.Repeat("x", 1<<20),
	} {
		if _, err := parseScopes([]string{text}); !errors.Is(err, meta.ErrInvalid) || len(err.Error()) > 400 {
			t.Errorf("parsing %.40q: error = %.500v, want a short invalid argument", text, err)
		}
	}
	for _, texts := range [][]string{slices.Repeat([]string{"read:a"}, maxScopes+1), slices.Repeat([]string{"read:a/" + strings.Repeat("x", 200)}, 20)} {
		if _, err := parseScopes(texts); !errors.Is(err, meta.ErrInvalid) {
			t.Errorf("parsing %d scopes of %d bytes: error = %v, want an invalid argument", len(texts), len(texts[0]), err)
		}
	}
}

// A scope survives being stored, and one that counts as narrower allows nothing more.
func FuzzScope(f *testing.F) {
	targets := strings.Fields("* a ab a/* a/b a/b* a/b/ a/bc a/b/c")
	for _, parent := range targets {
		for _, child := range targets {
			for _, object := range strings.Fields("a ab a/b a/bc a/b/c") {
				f.Add("read,manage:"+parent, "manage:"+child, object)
			}
		}
	}
	f.Fuzz(func(t *testing.T, parentText, childText, object string) {
		parent, err1 := parseScope(parentText)
		child, err2 := parseScope(childText)
		if err1 != nil || err2 != nil {
			return
		}
		if again, err := parseScope(child.String()); err != nil || again != child {
			t.Fatalf("%q is stored as %q and read as %v, %v", childText, child, again, err)
		}
		_, wider := scopes{parent}.lacking(scopes{child}, 0)
		for _, verb := range grantable() {
			if a := action(verb, object); !wider && (scopes{child}).allow(a) && !(scopes{parent}).allow(a) {
				t.Fatalf("%q counts as within %q but allows %v", childText, parentText, a)
			}
		}
	})
}
