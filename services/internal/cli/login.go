package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/cli/profile"
	"github.com/varve-io/varve/services/internal/security/oidc"
)

// loginPatience is how long a person may take to sign in.
const loginPatience = 10 * time.Minute

func loginCommand() *cobra.Command {
	var port uint16
	var noBrowser bool
	cmd := &cobra.Command{
		Use: "login [CONTEXT]", Short: "Sign in at the cluster's identity provider", Args: cobra.MaximumNArgs(1),
		Long: `Sign in at the cluster's identity provider with a browser, save the sign-in in a context, and
select that context. Later commands renew the sign-in for as long as the provider allows.

CONTEXT is by default the one in use, or else "default". It is created if it does not exist.

If the browser runs on another machine, it ends on a page that does not load. Paste the address
of that page into this command.`,
		Example: "  varve login prod --server a.example.com:4400 --ca ca.crt\n  varve login",
		RunE: func(cmd *cobra.Command, args []string) error {
			name, saved, err := loginContext(cmd, strings.Join(args, ""))
			if err != nil {
				return err
			}
			brokers, err := newSignInClient(cmd)
			if err != nil {
				return err
			}
			session, err := signIn(cmd, brokers, port, !noBrowser && isTerminal(cmd.ErrOrStderr()))
			if err != nil {
				return err
			}
			saved.Token, saved.TokenFile, saved.Login = "", "", savedLogin(session)
			if err := updateContexts(func(f *profile.File) error {
				f.Contexts[name], f.Current = saved, name
				return nil
			}); err != nil {
				return err
			}
			printLine(cmd.OutOrStdout(), "signed in as %s", escape(session.Name))
			if session.RefreshToken == "" {
				printLine(cmd.ErrOrStderr(), "warning: the sign-in ends in %v, because the provider gave no refresh token: allow offline access for the client",
					time.Duration(session.ExpiresIn)*time.Second)
			}
			return announceCurrent(cmd, name)
		},
	}
	cmd.Flags().StringP("server", "s", defaultServer, "HOST:PORT of a server, or several separated by commas")
	cmd.Flags().Uint16Var(&port, "callback-port", 4480, "port on this machine to which the browser returns; 0 selects a free one")
	cmd.Flags().BoolVar(&noBrowser, "no-browser", false, "only print the address of the provider's page")
	return cmd
}

// loginContext loads the flags, and returns the context that is to hold the sign-in.
func loginContext(cmd *cobra.Command, name string) (_ string, saved profile.Context, _ error) {
	file, err := loadContexts()
	if err != nil {
		return "", saved, err
	}
	name = cmp.Or(name, flagValue(cmd, "context"))
	if _, exists := file.Contexts[name]; exists {
		err = cmd.Flags().Set("context", name)
	}
	if err := errors.Join(err, load(cmd, "")); err != nil {
		return "", saved, err
	}
	name = cmp.Or(name, contextInUse(cmd), "default")
	saved, exists := file.Contexts[name]
	switch err := profile.CheckName(name); {
	case err != nil:
		return "", saved, &run.UsageError{Err: err}
	case exists && !shareAddress(saved.Server, flagValue(cmd, "server")):
		return "", saved, usage(`context %s is for %s: name a new one, as in "varve login NAME --server ADDRESS"`, name, saved.Server)
	case saved.Token != "":
		return "", saved, usage(`context %s holds a token, which would be lost: name a new context, or run 'varve context add %[1]s --token ""'`, name)
	}
	if err := applyCredentials(cmd, profile.Context{CA: saved.CA}); err != nil {
		return "", saved, err
	}
	saved.Server = cmp.Or(saved.Server, flagValue(cmd, "server"))
	err = saveCredentials(cmd, &saved)
	return name, saved, err
}

// signIn sends a person to the provider, and redeems the code with which the browser returns.
func signIn(cmd *cobra.Command, brokers *signInClient, port uint16, browser bool) (session oidc.Session, _ error) {
	ctx, cancel := context.WithTimeoutCause(cmd.Context(), loginPatience, errors.New("the browser has not returned from the provider: run the command again"))
	defer cancel()
	listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return session, fmt.Errorf("%w: choose another --callback-port that the provider allows", err)
	}
	defer func() { _ = listener.Close() }()
	var start oidc.Start
	grant := oidc.Grant{RedirectURI: "http://" + listener.Addr().String() + "/callback"}
	if err := brokers.post(ctx, oidc.StartPath, &grant, &start); err != nil {
		return session, err
	}
	_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "Sign in with a browser at:\n\n  %s\n\n", escape(start.URL))
	if browser && strings.HasPrefix(start.URL, "https://") { // An opener runs other programs for other schemes.
		openBrowser(start.URL)
	}
	query, err := awaitReturn(ctx, listener, cmd.InOrStdin(), start.State)
	if err != nil {
		return session, err
	}
	if query.Has("error") {
		return session, fmt.Errorf("the provider has refused the sign-in: %s %s", query.Get("error"), query.Get("error_description"))
	}
	grant.Code, grant.Verifier = query.Get("code"), start.Verifier
	err = brokers.post(ctx, oidc.TokenPath, &grant, &session)
	return session, err
}

// awaitReturn returns the query of the first address with the right state that is requested or pasted.
func awaitReturn(ctx context.Context, listener net.Listener, pasted io.Reader, state string) (url.Values, error) {
	returned := make(chan url.Values, 1)
	offer := func(address string) bool {
		u, err := url.Parse(strings.TrimSpace(address))
		if err != nil || u.Query().Get("state") != state {
			return false
		}
		select {
		case returned <- u.Query():
		default:
		}
		return true
	}
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !offer(r.RequestURI) {
			http.Error(w, "This page does not belong to the sign-in that is in progress.", http.StatusBadRequest)
			return
		}
		_, _ = io.WriteString(w, "You can close this page and return to the terminal.\n")
	})}
	go func() { _ = server.Serve(listener) }()
	defer func() {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_ = server.Shutdown(ctx) // A browser may keep an unused connection open.
	}()
	go func() { // A read of the terminal cannot be interrupted, so this ends with the process.
		for lines := bufio.NewScanner(pasted); lines.Scan(); {
			offer(lines.Text())
		}
	}()
	select {
	case query := <-returned:
		return query, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// openBrowser ignores a failure, because the address has been printed.
func openBrowser(address string) {
	switch runtime.GOOS {
	case "darwin":
		_ = exec.Command("open", address).Start()
	case "windows":
		_ = exec.Command("rundll32", "url.dll,FileProtocolHandler", address).Start()
	default:
		_ = exec.Command("xdg-open", address).Start()
	}
}

func logoutCommand() *cobra.Command {
	return &cobra.Command{
		Use: "logout [CONTEXT]", Short: "Remove the sign-in from a context, by default the current one", Args: cobra.MaximumNArgs(1),
		Example: "  varve logout",
		RunE: func(cmd *cobra.Command, args []string) error {
			name := strings.Join(args, "")
			err := updateContexts(func(f *profile.File) error {
				name = cmp.Or(name, os.Getenv(run.EnvName("context")), f.Current, "default")
				saved, err := f.Get(name)
				saved.Login = nil
				f.Contexts[name] = saved
				return err
			})
			if err == nil {
				printLine(cmd.OutOrStdout(), "signed out of context %s", name)
			}
			return err
		},
	}
}
