package cli_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/cli/profile"
	"github.com/varve-io/varve/services/internal/security/oidc/oidctest"
)

// login runs "varve login", and follows its address as a browser would. It returns all output.
func login(t *testing.T, paste bool, args ...string) string {
	cmd := exec.CommandContext(t.Context(), binary, append([]string{"login", "--callback-port=0"}, args...)...)
	cmd.Env = append(os.Environ(), environment(t)...)
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	noErrors(t, inErr, outErr, cmd.Start())
	browser := &http.Client{CheckRedirect: func(r *http.Request, _ []*http.Request) error {
		_, _ = fmt.Fprintln(in, "/callback?state=forged&code=forged")
		if !paste {
			return nil
		}
		_, _ = fmt.Fprintln(in, r.URL)
		return http.ErrUseLastResponse
	}}
	var all strings.Builder
	for lines := bufio.NewScanner(io.TeeReader(out, &all)); lines.Scan(); {
		if address := strings.TrimSpace(lines.Text()); strings.HasPrefix(address, "http://127.0.0.1:") {
			response, err := browser.Get(address)
			noErrors(t, err)
			noErrors(t, response.Body.Close())
		}
	}
	return fmt.Sprint(all.String(), cmd.Wait())
}

// contextsFile returns where a user with a home directory has the saved contexts.
func contextsFile(home string) string {
	if runtime.GOOS == "darwin" {
		return filepath.Join(home, "Library", "Application Support", "varve", "contexts.yaml")
	}
	return filepath.Join(home, ".config", "varve", "contexts.yaml")
}

func TestLoginIsSavedAndRenewed(t *testing.T) {
	t.Parallel()
	p, dir := oidctest.Start(t, time.Hour), t.TempDir()
	setenv(t, "HOME="+dir, "XDG_CONFIG_HOME=")
	s := startWithTokens(t, p.Flags(`[{claims: {groups: engineering}, scopes: ["all:shop"]}]`)...)
	run := func(command string) string {
		r := varve(t, "", "", append(strings.Fields(command), "--context=prod")...)
		return r.out + r.err
	}
	age := func(expired bool) {
		noErrors(t, profile.Update(contextsFile(dir), func(f *profile.File) error {
			saved := f.Contexts["prod"].Login
			saved.Renew = time.Time{}
			if expired {
				saved.Token, saved.Expires = "expired", time.Time{}
			}
			return nil
		}))
	}
	const scope = "read,append,consume,manage:shop"
	has(t, login(t, false, "prod", "--server", s.address), "signed in as ", "the current context is prod")
	run("stream create shop/orders")
	has(t, s.Output(), "issuer="+p.Issuer, "object=shop/orders outcome=ok")
	age(true)
	has(t, run("token describe"), scope)

	p.Down.Store(true)
	age(false)
	has(t, run("token describe"), scope)
	p.Down.Store(false)

	p.Rotate() // The provider then refuses its refresh tokens.
	age(true)
	has(t, run("token describe"), `run "varve login prod"`)
	has(t, login(t, true), "signed in as ")
	has(t, run("token describe"), scope)
	has(t, varve(t, s.address, "", "token", "describe").err, "needs a token")
	has(t, login(t, false, "prod", "--server", "127.0.0.1:1"), "context prod is for")
	good(t, "", "", "logout")
	has(t, run("token describe"), "needs a token")
}

func TestMistakesInTheSettingsOfAProviderStopTheStart(t *testing.T) {
	t.Parallel()
	p := oidctest.Start(t, time.Hour)
	valid := p.Flags("[{claims: {sub: a}, scopes: [monitor]}]")
	for want, flags := range map[string][]string{
		"add --auth":                 append(valid, "--auth=off"),
		"--oidc-audience is missing": {valid[0], valid[2]},
		"not an https:// URL":        {"--oidc-issuer=ftp://127.0.0.1", valid[1], valid[2]},
		"write ISSUER=FILE":          {valid[0], valid[1], valid[2], "--oidc-discovery-token-file=token"},
		"cannot read the file for":   {valid[0], valid[1], valid[2], "--oidc-discovery-token-file=" + p.Issuer + "=missing"},
		"the verb tokens":            p.Flags(`[{claims: {sub: a}, scopes: ["tokens:a"]}]`),
		"rule 1: a scope has no":     p.Flags(`[{claims: {sub: a}, scopes: [read,append:a]}]`),
	} {
		startFails(t, 2, want, append([]string{"dev", "--auth"}, flags...)...)
	}
}
