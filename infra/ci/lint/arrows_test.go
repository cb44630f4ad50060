package lint

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/gotest"
)

// pkg is what `go list -json` says of a package.
type pkg struct {
	ImportPath, Dir, Name              string
	GoFiles, TestGoFiles, XTestGoFiles []string
	Imports, TestImports, XTestImports []string
}

func (p pkg) relative() string { return strings.TrimPrefix(p.ImportPath, module+"/") }

// listed and parsed keep the tree for all tests, which run one after the other.
var (
	listed []pkg
	parsed = map[string]source{}
)

func packages(t *testing.T) (all []pkg) {
	t.Helper()
	if listed == nil {
		for _, dir := range gotest.Modules() {
			all = append(all, packagesOf(t, dir)...)
		}
		listed = all
	}
	return listed
}

func packagesOf(t *testing.T, dir string) []pkg {
	t.Helper()
	var stderr bytes.Buffer
	command := exec.Command("go", "-C", dir, "list", "-e", "-tags="+gotest.Tags(), "-json=ImportPath,Dir,Name,GoFiles,TestGoFiles,XTestGoFiles,Imports,TestImports,XTestImports", "./...")
	command.Dir, command.Stderr = root(t), &stderr
	out, err := command.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, &stderr)
	}
	var all []pkg
	for decoder := json.NewDecoder(bytes.NewReader(out)); ; {
		var p pkg
		if err := decoder.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatalf("go list: %v", err)
		}
		all = append(all, p)
	}
	if len(all) < 3 {
		t.Fatalf("go list found %d packages: the lint looks at the wrong tree", len(all))
	}
	return all
}

func TestImportDirection(t *testing.T) {
	for _, p := range packages(t) {
		from := p.relative()
		if roomOf(from) == nil {
			t.Errorf("package %s belongs to no room of rooms_test.go", from)
			continue
		}
		check := func(imports []string, test bool) {
			for _, i := range imports {
				if to, ours := strings.CutPrefix(i, module+"/"); ours && to != from && !allowed(from, to, test) {
					t.Errorf("%s must not import %s", from, to)
				}
				if why := forbidden(from, i, test); why != "" {
					t.Errorf("%s must not import %s: %s", from, i, why)
				}
			}
		}
		check(p.Imports, false)
		check(p.TestImports, true)
		check(p.XTestImports, true)
	}
}

// The import table could allow two folders to import each other through different packages.
func TestFoldersImportInOneDirection(t *testing.T) {
	const internal = module + "/services/internal/"
	topFirst := strings.Fields("test cli node protocol api broker recovery feature storage cluster replica security base")
	level := func(importPath string) int {
		folder, _, _ := strings.Cut(strings.TrimPrefix(importPath, internal), "/")
		return slices.Index(topFirst, folder)
	}
	for _, p := range packages(t) {
		if !strings.HasPrefix(p.ImportPath, internal) {
			continue
		}
		if level(p.ImportPath) < 0 {
			t.Errorf("the folder of %s is not in the order of this test", p.relative())
		}
		for _, imported := range p.Imports {
			if strings.HasPrefix(imported, internal) && level(imported) < level(p.ImportPath) {
				t.Errorf("%s imports %s, whose folder is above its own", p.relative(), imported)
			}
		}
	}
}

// forbidden says why from may not import a library, or "".
func forbidden(from, library string, test bool) string {
	for _, rule := range only {
		if strings.HasPrefix(library+"/", rule.library) && !(test && slices.Contains(tested, rule.library)) &&
			!slices.ContainsFunc(rule.rooms, func(r string) bool { return within(from, r) }) {
			return rule.why
		}
	}
	return ""
}

func TestPackageNames(t *testing.T) {
	for _, p := range packages(t) {
		if slices.Contains(banned, path.Base(p.ImportPath)) || slices.Contains(banned, p.Name) {
			t.Errorf("package %s: the name says nothing about what is in it", p.relative())
		}
	}
}

func TestTheRuleRefusesWrongArrows(t *testing.T) {
	for _, c := range []struct {
		from, to string
		test, ok bool
	}{
		{"meta", "wal", false, false},
		{"meta", "meta/entry", false, false},
		{"meta/entry", "meta", false, true},
		{"sdk/batch", "meta/crc", false, true},
		{"meta", "meta/crc", false, false},
		{"wal", "wal/frame", false, true},
		{"wal", "wal/vfs/faultfs", true, true},
		{"wal", "tiering", false, false},
		{"wal", "tiering", true, false},
		{"wal/frame", "wal", false, false},
		{"tiering", "wal", false, false},
		{"tiering", "tiering/bucket/dir", false, false},
		{"tiering", "tiering/bucket/dir", true, true},
		{"tiering/bucket/s3", "tiering/bucket", false, true},
		{"tiering/bucket/s3", "tiering/bucket/dir", false, false},
		{"meta/catalog", "meta/etcdkv", false, false},
		{"meta/etcdkv", "meta/catalog", false, true},
		{"services/internal/replica", "wal", false, false},
		{"services/internal/replica/sim", "services/internal/replica", false, true},
		{"services/internal/replica", "services/internal/broker", true, false},
		{"services/internal/broker", "services/internal/replica", false, true},
		{"services/internal/broker", "meta/etcdkv", false, false},
		{"services/internal/broker", "services/internal/protocol/connect", true, false},
		{"services/internal/protocol/connect", "services/internal/broker", false, false},
		{"services/internal/protocol/connect", "meta/catalog", false, false},
		{"services/internal/protocol/connect", "services/internal/api", false, true},
		{"services/internal/api", "services/internal/broker", false, true},
		{"services/internal/api", "sdk/proto/varve/v1", false, false},
		{"services/varve", "meta/etcdkv", false, true},
		{"sdk", "meta", false, false},
		{"sdk", "sdk/batch", false, true},
		{"sdk/batch", "meta", false, false},
		{"sdk/proto/varve/v1", "meta", false, false},
		{"sdk/proto/varve/v1/varvev1connect", "sdk/proto/varve/v1", false, true},
		{"loadtest/chaos", "sdk", false, true},
		{"loadtest/chaos", "infra/store/minio", false, true},
		{"loadtest/check", "infra/store/minio", false, false},
		{"loadtest/chaos", "services/internal/base/run", false, false},
		{"infra/stack", "infra/store/minio", false, true},
		{"infra/stack", "sdk", false, false},
		{"meta/etcdkv", "infra/testkit/loopback", true, true},
		{"meta/etcdkv", "infra/testkit/loopback", false, false},
		{"elsewhere", "meta", false, false},
	} {
		if got := allowed(c.from, c.to, c.test); got != c.ok {
			t.Errorf("%s imports %s (test %v): allowed is %v, want %v", c.from, c.to, c.test, got, c.ok)
		}
	}
}

func TestTheRuleRefusesWrongLibraries(t *testing.T) {
	for _, c := range []struct {
		from, library string
		ok            bool
	}{
		{"wal", "github.com/anishathalye/porcupine", false},
		{"loadtest/check", "github.com/anishathalye/porcupine", true},
		{"meta/etcdkv", "go.etcd.io/etcd/server/v3/embed", true},
		{"meta/catalog", "go.etcd.io/etcd/client/v3", false},
		{"services/varve", "go.etcd.io/bbolt", false},
		{"tiering/bucket/s3", "github.com/aws/aws-sdk-go-v2/service/s3", true},
		{"tiering/bucket", "github.com/aws/smithy-go", false},
		{"infra/store/minio", "github.com/minio/minio", false},
		{"infra/store/minio", "github.com/minio/minio-go/v7", true},
		{"wal", "github.com/minio/minio-go/v7", false},
		{"wal", "github.com/spf13/pflag", false},
		{"wal", "fmt", true},
	} {
		if got := forbidden(c.from, c.library, false) == ""; got != c.ok {
			t.Errorf("%s imports %s: allowed is %v, want %v", c.from, c.library, got, c.ok)
		}
	}
	if why := forbidden("wal", "github.com/anishathalye/porcupine", true); why != "" {
		t.Errorf("a test of wal must not import porcupine: %s", why)
	}
}
