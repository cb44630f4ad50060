package cli

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/textfile"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/cli/profile"
)

// bindCredentials adds the flags with which a client and a server recognize each other. Their
// defaults are empty, because the help prints defaults.
func bindCredentials(flags *pflag.FlagSet) {
	flags.String("token", "", "access token or JWT; other users of this machine can see a command line, so prefer VARVE_TOKEN or --token-file")
	flags.String("token-file", "", "file that holds the access token")
	flags.String("ca", "", "PEM file of the certificate authorities to trust; with it, a server address without a scheme uses TLS")
	run.MarkPaths(flags, "token-file", "ca")
}

// flagValue returns the value of a flag, or "" if the command has no such flag.
func flagValue(cmd *cobra.Command, name string) string {
	if f := cmd.Flags().Lookup(name); f != nil {
		return strings.TrimSpace(f.Value.String())
	}
	return ""
}

// settleToken makes --token and --token-file count as one setting: once either is set, a source
// of lower precedence sets neither.
func settleToken(cmd *cobra.Command) error {
	token, file := flagValue(cmd, "token"), flagValue(cmd, "token-file")
	switch {
	case token != "" && file != "":
		return usage("both --token (VARVE_TOKEN) and --token-file (VARVE_TOKEN_FILE) are set: use one of them")
	case token != "":
		return cmd.Flags().Set("token-file", "")
	case file != "":
		return cmd.Flags().Set("token", "")
	}
	return nil
}

// applyCredentials fills the credential flags that are still unset from a context.
func applyCredentials(cmd *cobra.Command, saved profile.Context) (err error) {
	if flagValue(cmd, "token") == "" && flagValue(cmd, "token-file") == "" && saved.Token+saved.TokenFile != "" {
		err = errors.Join(cmd.Flags().Set("token", saved.Token), cmd.Flags().Set("token-file", saved.TokenFile))
	}
	if flagValue(cmd, "ca") == "" && saved.CA != "" {
		err = errors.Join(err, cmd.Flags().Set("ca", saved.CA))
	}
	return err
}

// saveCredentials copies the credential flags that were given into a context. An empty value
// removes the setting.
func saveCredentials(cmd *cobra.Command, saved *profile.Context) error {
	flags := cmd.Flags()
	tokenGiven := flags.Changed("token") || flags.Changed("token-file")
	if _, err := run.ExpandPaths(flags); err != nil {
		return err
	}
	if err := settleToken(cmd); err != nil {
		return err
	}
	if _, err := clientOptions(cmd); err != nil {
		return err
	}
	// A context is used from any directory.
	absolute := func(name string) (string, error) {
		if path := flagValue(cmd, name); path != "" {
			return filepath.Abs(path)
		}
		return "", nil
	}
	var tokenErr, caErr error
	if tokenGiven {
		saved.Token = flagValue(cmd, "token")
		saved.TokenFile, tokenErr = absolute("token-file")
	}
	if flags.Changed("ca") {
		saved.CA, caErr = absolute("ca")
	}
	return errors.Join(tokenErr, caErr)
}

// clientOptions returns the token and the TLS settings of a command whose flags are loaded.
func clientOptions(cmd *cobra.Command) (sdk.Options, error) {
	o := sdk.Options{Token: flagValue(cmd, "token")}
	if path := flagValue(cmd, "token-file"); path != "" {
		data, err := textfile.Read(path)
		if failure, ok := errors.AsType[*os.PathError](err); ok {
			// The path is not quoted, because it may be a token that was given to the wrong flag.
			return o, usage("cannot read --token-file: %w", failure.Err)
		}
		if o.Token = strings.TrimSpace(string(data)); o.Token == "" {
			return o, usage("--token-file %s is empty", path)
		}
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() { // A pipe can be read only once.
			o.TokenSource = sdk.TokenFile(path)
		}
	}
	if path := flagValue(cmd, "ca"); path != "" {
		data, err := textfile.Read(path)
		if err != nil {
			return o, usage("cannot read --ca: %w", err)
		}
		o.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		if !o.TLS.RootCAs.AppendCertsFromPEM(data) {
			return o, usage("--ca %s holds no PEM certificate: give the ca.crt of the cluster", path)
		}
	}
	return o, nil
}

// connection returns the arguments of [sdk.Dial] for a command whose flags are loaded.
func connection(cmd *cobra.Command, servers string) (string, sdk.Options, error) {
	o, err := clientOptions(cmd)
	if err == nil {
		err = useLogin(cmd, &o)
	}
	if err != nil || servers == "" {
		return servers, o, err
	}
	addresses, warned := strings.Split(servers, ","), false
	for i, address := range addresses {
		if address = strings.TrimSpace(address); o.TLS != nil && !strings.Contains(address, "://") {
			addresses[i] = "https://" + address
		} else if o.Token != "" && !warned && plainAndRemote(address) && !completing(cmd) {
			warnf(cmd.ErrOrStderr(), "the token is sent to %s without TLS: use --ca or an https:// address", address)
			warned = true
		}
	}
	return strings.Join(addresses, ","), o, nil
}

// completing reports whether a command only supplies completions to a shell.
func completing(cmd *cobra.Command) bool { return cmd.CalledAs() == "" }

// plainAndRemote reports whether requests to an address leave this machine unencrypted.
func plainAndRemote(address string) bool {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	u, err := url.Parse(address)
	return err == nil && u.Scheme == "http" && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback()
}

// dial returns a client with the credentials of a command whose flags are loaded.
func dial(cmd *cobra.Command, servers string, events sdk.Events) (*sdk.Client, error) {
	servers, o, err := connection(cmd, servers)
	if err != nil {
		return nil, err
	}
	o.Events = events
	return sdk.Dial(servers, o)
}
