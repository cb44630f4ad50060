package lint

import (
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// harnesses are the packages that run brokers inside a test.
var harnesses = []string{"services/internal/test/nodetest"}

// besideProductCode lists the packages of the product whose own tests may run brokers, each with its reason.
var besideProductCode = map[string]string{
	"services/internal/broker":           "the tests call unexported methods",
	"services/internal/cli":              "the tests call unexported functions",
	"services/internal/protocol/connect": "the tests share their helpers with those of the first release, which keep their paths",
	"services/internal/protocol/kafka":   "the tests replace unexported handlers",
	"services/internal/node/restore":     "the tests call unexported methods",
}

func TestClusterTestsAreApartFromProductCode(t *testing.T) {
	unused := maps.Clone(besideProductCode)
	for _, p := range packages(t) {
		name := p.relative()
		runsBrokers := slices.ContainsFunc(slices.Concat(p.TestImports, p.XTestImports), func(imported string) bool {
			return slices.Contains(harnesses, strings.TrimPrefix(imported, module+"/"))
		})
		if !runsBrokers || slices.Equal(p.GoFiles, []string{"doc.go"}) || slices.Contains(harnesses, name) {
			continue
		}
		if besideProductCode[name] == "" {
			t.Errorf("tests of %s run brokers: move them to a package in services/internal/test", name)
		}
		delete(unused, name)
	}
	for name := range unused {
		t.Errorf("no test of %s runs brokers: remove it from besideProductCode", name)
	}
}

// Test files inside a package change that package, so Go compiles everything again that the tests import and
// that depends on it. Each binary with etcd takes several seconds to link.
func TestTestsCompileAndLinkLittle(t *testing.T) {
	const maxRecompiled, maxWithEtcd = 29, 17
	command := exec.Command("go", "list", "-test", "-deps", "-f",
		`{{.ImportPath}}|{{.ForTest}}|{{range .Deps}}{{if eq . "go.etcd.io/etcd/server/v3/embed"}}etcd{{end}}{{end}}`, "./...")
	command.Dir = root(t)
	out, err := command.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var recompiled, withEtcd []string
	for line := range strings.Lines(strings.ReplaceAll(string(out), module+"/", "")) {
		fields := strings.Split(strings.TrimSpace(line), "|")
		name, _, _ := strings.Cut(fields[0], " ")
		if tested := fields[1]; tested != "" && strings.TrimSuffix(name, "_test") != tested {
			recompiled = append(recompiled, fields[0])
		}
		if strings.HasSuffix(name, ".test") && fields[2] != "" {
			withEtcd = append(withEtcd, name)
		}
	}
	if len(recompiled) > maxRecompiled {
		t.Errorf("%d packages are compiled again for a test, want at most %d: %q", len(recompiled), maxRecompiled, recompiled)
	}
	if len(withEtcd) == 0 || len(withEtcd) > maxWithEtcd {
		t.Errorf("%d test binaries link etcd, want 1 to %d: %q", len(withEtcd), maxWithEtcd, withEtcd)
	}
}
