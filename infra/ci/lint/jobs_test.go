package lint

import (
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// ownTiming lists the files of the server that may have a ticker or a back-off of their own, each with its reason.
var ownTiming = map[string]string{
	"api/expiry.go":                 "it belongs to a request",
	"api/recordapi/read_session.go": "it belongs to a request",
	"api/retry.go":                  "it belongs to a request",
	"node/remote.go":                "it belongs to a request, and needs jitter",
	"protocol/http/sse.go":          "it belongs to a request",
	"security/access/sync.go":       "it belongs to a request, and needs jitter",
	"storage/archive/tracker.go":    "it belongs to a request",
	"broker/outbox.go":              "it is part of replication",
	"cluster/peer/node.go":          "it is part of replication",
	"cluster/peer/call_link.go":     "it is the idle timeout of a connection",
	"cluster/membership/lease.go":   "the renewals of a lease overlap",
	"feature/push/worker.go":        "it gives back the jobs that a worker has leased too early",
	"feature/queue/delay.go":        "it is the retry policy that a user has set",
}

// notTheServer are the folders of services/internal to which the rule does not apply.
var notTheServer = []string{"base/job", "cli", "replica", "test"}

// Each private loop had its own defects, and none appeared in `varve cluster jobs`.
func TestBackgroundWorkUsesPackageJob(t *testing.T) {
	used := map[string]bool{}
	for _, p := range packages(t) {
		folder, ours := strings.CutPrefix(p.relative(), "services/internal/")
		if !ours || slices.ContainsFunc(notTheServer, func(other string) bool { return within(folder, other) }) {
			continue
		}
		for _, s := range written(t, p.Dir, p.GoFiles) {
			file := path.Join(folder, s.name)
			for _, found := range privateTiming(s) {
				used[file] = true
				if ownTiming[file] == "" {
					t.Errorf("%s: use job.Periodic, job.Queue or job.Backoff instead", found)
				}
			}
		}
	}
	for file := range ownTiming {
		if !used[file] {
			t.Errorf("%s has no ticker or back-off any more: remove it from ownTiming", file)
		}
	}
}

var (
	tickers = regexp.MustCompile(`^time\.(NewTicker|Tick)$`)
	// durationName matches the names that this code gives to delays.
	durationName = regexp.MustCompile(`(?i)pause|wait|delay|retry|backoff|interval|sleep`)
	countName    = regexp.MustCompile(`(?i)failures|retries|attempt`)
)

// privateTiming describes the tickers and the growing delays of a file.
func privateTiming(s source) []string {
	found := usesIn(s, "", tickers)
	for _, spec := range s.ast.Imports {
		if strings.Contains(spec.Path.Value, "/backoff") {
			found = append(found, s.at(spec)+" imports a back-off")
		}
	}
	for n := range ast.Preorder(s.ast) {
		if growsADelay(n) {
			found = append(found, s.at(n)+" has a back-off")
		}
	}
	return found
}

// growsADelay recognizes `pause *= 2`, `pause = min(2*pause, most)` and `first << failures`.
func growsADelay(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.BinaryExpr:
		return n.Op == token.SHL && countName.MatchString(types.ExprString(n.Y))
	case *ast.AssignStmt:
		for i, target := range n.Lhs {
			name := types.ExprString(target)
			if i >= len(n.Rhs) || !durationName.MatchString(name) {
				continue
			}
			if n.Tok == token.MUL_ASSIGN || n.Tok == token.SHL_ASSIGN || multiplies(n.Rhs[i], name) {
				return true
			}
		}
	}
	return false
}

// multiplies reports whether an expression has a product of which a name is one factor.
func multiplies(e ast.Expr, name string) bool {
	for n := range ast.Preorder(e) {
		product, ok := n.(*ast.BinaryExpr)
		if ok && product.Op == token.MUL && slices.Contains([]string{types.ExprString(product.X), types.ExprString(product.Y)}, name) {
			return true
		}
	}
	return false
}

func TestTheRuleRefusesPrivateTiming(t *testing.T) {
	for body, refused := range map[string]bool{
		"t := time.NewTicker(d)":                 true,
		"for range time.Tick(d) {}":              true,
		"pause *= 2":                             true,
		"p.retry = min(max(2*p.retry, a), most)": true,
		"n, wait = n+1, wait*2":                  true,
		"d := first << min(u.failures, 10)":      true,
		"t := time.NewTimer(d)":                  false,
		"size *= 2":                              false,
		"pause = 4 * took":                       false,
		"mask := 1 << bit":                       false,
	} {
		s, err := parse("dir", "file.go", "package p\n\nimport \"time\"\n\nfunc f() {\n"+body+"\n}\n")
		if err != nil {
			t.Fatal(err)
		}
		if found := privateTiming(s); (len(found) > 0) != refused {
			t.Errorf("%s: found %q, want refused = %t", body, found, refused)
		}
	}
}
