package run

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/varve-io/varve/sdk/textfile"
)

// AuthMode says whether a server checks tokens. It implements [pflag.Value].
type AuthMode string

// The values of --auth.
const (
	AuthOff      AuthMode = "off"      // Every caller has full access, and tokens are ignored.
	AuthOptional AuthMode = "optional" // A token is checked if one is presented.
	AuthRequired AuthMode = "required" // Every caller needs a token.
)

// Set implements [pflag.Value]. It also accepts the words of a boolean flag.
func (m *AuthMode) Set(text string) error {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "required", "true", "on", "yes", "1":
		*m = AuthRequired
	case "optional":
		*m = AuthOptional
	case "off", "false", "no", "0":
		*m = AuthOff
	default:
		return errors.New("use required, optional or off")
	}
	return nil
}

// String implements [pflag.Value].
func (m *AuthMode) String() string { return string(*m) }

// Type implements [pflag.Value].
func (*AuthMode) Type() string { return "mode" }

// Auth holds the settings of tokens.
type Auth struct {
	Mode          AuthMode // Empty selects the default; see [Config.AuthMode].
	RootTokenFile string   // A file that supplies the root token.
	AuditLog      string   // A path, "-" for standard output, or empty for the server's log.
	OIDC          OIDC
}

func (c *Config) bindAuth(flags *pflag.FlagSet) {
	flags.Var(&c.Auth.Mode, "auth", "whether clients need a token: required, optional (a client without a token has full access) or off (default: required with --certs-dir, otherwise off)")
	flags.Lookup("auth").NoOptDefVal = string(AuthRequired)
	flags.StringVar(&c.Auth.RootTokenFile, "root-token-file", "", "file that holds the root token, the same on every broker; see \"varve token generate\" (default: the first broker generates one and writes it to root-token in --data)")
	flags.StringVar(&c.Auth.AuditLog, "audit-log", "", "file to which changes, refusals and failed logins are appended as JSON lines, or - for standard output (default: the server's log, whatever its level)")
	MarkPaths(flags, "root-token-file", "audit-log")
}

// AuthMode returns the value of --auth, or its default.
func (c *Config) AuthMode() AuthMode {
	if c.Auth.Mode != "" {
		return c.Auth.Mode
	}
	return c.defaultAuth()
}

// AuthEnabled reports whether the server checks tokens.
func (c *Config) AuthEnabled() bool { return c.AuthMode() != AuthOff }

// SuppliedRootToken returns the content of --root-token-file, or "" if the flag is not set. No
// error quotes the content.
func (c *Config) SuppliedRootToken() (string, error) {
	const shortest, longest = 32, 512
	path := c.Auth.RootTokenFile
	if path == "" {
		return "", nil
	}
	if !c.AuthEnabled() {
		return "", errors.New("--root-token-file is set, but tokens are off: add --auth")
	}
	data, err := textfile.Read(path)
	if failure, ok := errors.AsType[*os.PathError](err); ok {
		// The path is not quoted, because it may be a token that was given in its place.
		return "", fmt.Errorf("cannot read --root-token-file: %w", failure.Err)
	}
	secret := strings.TrimSpace(string(data))
	if len(secret) < shortest || len(secret) > longest || strings.ContainsFunc(secret, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return "", fmt.Errorf("--root-token-file %s must hold one word of %d to %d ASCII characters: write it with \"varve token generate\"", path, shortest, longest)
	}
	return secret, nil
}
