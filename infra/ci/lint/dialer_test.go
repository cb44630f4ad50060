package lint

import (
	"fmt"
	"go/ast"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// dialing matches the names with which code can open a connection of its own.
var dialing = regexp.MustCompile(`^(` +
	`(net|crypto/tls)\.Dial.*|` +
	`net/http\.(Client|Transport|DefaultClient|DefaultTransport|Get|Head|Post|PostForm)|` +
	`net/http/httputil\.NewSingleHostReverseProxy|` +
	`golang\.org/x/net/http2\.Transport|` +
	`google\.golang\.org/grpc\.(Dial.*|NewClient)|` +
	regexp.QuoteMeta(module) + `/sdk(/link)?\.Dial` +
	`)$`)

// mayDial lists the server's files that may use those names, each with its reason.
var mayDial = map[string]string{
	"services/internal/cluster/peer/dialer.go":  "it is the dialer",
	"services/internal/security/oidc/issuer.go": "it reaches identity providers, and no broker",
	"services/internal/feature/push/dial.go":    "it reaches the targets of pushes that --push-allow admits",
	"services/internal/feature/push/service.go": "it holds the transport and the default dialer of dial.go",
	"services/internal/base/run/address.go":     "it connects a UDP socket to learn a route, and sends nothing",
}

// Server code reaches other brokers only through peer.Dialer, so that address overrides, time-outs
// and transport security apply to every connection.
func TestOnlyTheDialerDials(t *testing.T) {
	byPath := map[string]pkg{}
	for _, p := range packages(t) {
		byPath[p.relative()] = p
	}
	// The server is package node and all packages under services that it depends on.
	server := []string{"services/internal/node"}
	for i := 0; i < len(server); i++ {
		for _, imported := range byPath[server[i]].Imports {
			if to := strings.TrimPrefix(imported, module+"/"); within(to, "services") && !slices.Contains(server, to) {
				server = append(server, to)
			}
		}
	}
	dials := map[string]bool{}
	for _, name := range server {
		for _, s := range written(t, byPath[name].Dir, byPath[name].GoFiles) {
			file := path.Join(name, s.name)
			for _, use := range dialsIn(s) {
				if dials[file] = true; mayDial[file] == "" {
					t.Errorf("%s: get a client from peer.Dialer instead", use)
				}
			}
		}
	}
	for file := range mayDial {
		if !dials[file] {
			t.Errorf("%s does not dial, or is not part of the server: remove it from mayDial", file)
		}
	}
}

// dialsIn describes the places where a file uses a name that matches dialing.
func dialsIn(s source) (uses []string) {
	imports := map[string]string{}
	for _, spec := range s.ast.Imports {
		imported := strings.Trim(spec.Path.Value, `"`)
		name := path.Base(imported)
		if spec.Name != nil {
			name = spec.Name.Name
		}
		imports[name] = imported
	}
	ast.Inspect(s.ast, func(n ast.Node) bool {
		if selector, ok := n.(*ast.SelectorExpr); ok {
			if x, ok := selector.X.(*ast.Ident); ok && dialing.MatchString(imports[x.Name]+"."+selector.Sel.Name) {
				uses = append(uses, fmt.Sprintf("%s uses %s.%s", s.at(n), x.Name, selector.Sel.Name))
			}
		}
		return true
	})
	return uses
}

func TestDialsAreFound(t *testing.T) {
	for expression, want := range map[string]int{
		"net.Dialer{}": 1, "net.DialTimeout": 1, "web.DefaultClient": 1, "&web.Client{Transport: &web.Transport{}}": 2, "sdk.Dial": 1,
		"net.Listen": 0, "web.MethodGet": 0, "other.Dial": 0,
	} {
		s, err := parse("p", "p.go", fmt.Sprintf("package p\nimport (\"net\"; web \"net/http\"; %q)\nvar _ = %s\n", module+"/sdk", expression))
		if err != nil {
			t.Fatal(err)
		}
		if got := dialsIn(s); len(got) != want {
			t.Errorf("%s: found %v, want %d uses", expression, got, want)
		}
	}
}
