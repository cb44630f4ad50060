package cli

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/security/certs"
)

const (
	defaultCertValidity = 365 * 24 * time.Hour
	defaultCAValidity   = 10 * defaultCertValidity
)

// certFlags are the flags of the cert commands.
type certFlags struct {
	dir                  string
	brokers              []string
	shared               bool
	validFor, caValidFor time.Duration
}

func certCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cert",
		Short: "Create, renew and list the brokers' TLS certificates",
		Long: `These commands keep a certificate authority (CA) and the brokers' certificates in a directory.
They need no server. Each broker gets the subdirectory with its name as its --certs-dir, and
reloads the files when they change. Clients get ca.crt. Keep ca.key away from both.

A certificate from another issuer works too, if it has the URI varve://broker/NAME among its
subject alternative names and is valid for server and client authentication.`,
		Example: "  varve cert init --dir certs --broker b1=b1.example.com --broker b2=b2.example.com\n  varve cert list --dir certs",
		RunE:    needVerb,
	}
	cmd.AddCommand(certInit(), certAdd(), certRenew(), certList(), certRotate(), certRetire())
	return cmd
}

// command completes a cert command with --dir and its action.
func (f *certFlags) command(cmd *cobra.Command, action func(args []string) error) *cobra.Command {
	cmd.Flags().StringVar(&f.dir, "dir", "certs", "directory of the CA and the certificates")
	run.MarkPaths(cmd.Flags(), "dir")
	if cmd.Args == nil {
		cmd.Args = cobra.NoArgs
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		// The environment is not read: VARVE_BROKER is a server's name.
		if _, err := run.ExpandPaths(cmd.Flags()); err != nil {
			return err
		}
		if f.dir == "" {
			return usage("--dir is empty: give the path of a directory")
		}
		for flag, value := range map[string]time.Duration{"valid-for": f.validFor, "ca-valid-for": f.caValidFor} {
			if cmd.Flags().Changed(flag) && value < time.Second {
				return usage("--%s is %s: it must be at least 1s", flag, unit.Duration(value))
			}
		}
		return action(args)
	}
	return cmd
}

func (f *certFlags) bindValidity(cmd *cobra.Command) {
	cmd.Flags().DurationVar(&f.validFor, "valid-for", defaultCertValidity, "how long a broker's certificate is valid; it expires with the CA at the latest")
}

func (f *certFlags) bindCAValidity(cmd *cobra.Command) {
	cmd.Flags().DurationVar(&f.caValidFor, "ca-valid-for", defaultCAValidity, "how long the CA is valid")
}

func (f *certFlags) bindBrokers(cmd *cobra.Command) {
	f.bindValidity(cmd)
	cmd.Flags().StringArrayVar(&f.brokers, "broker", nil, "a broker's name with all host names and IP addresses by which it is reached, as NAME=HOST[,HOST]...; repeat it for each broker; the name * stands for any broker, and a host may begin with *.")
	cmd.Flags().BoolVar(&f.shared, "shared", false, "create one certificate for all these brokers, in the subdirectory \"shared\"; each of them can then act as the others")
}

// requests checks all --broker flags, so that a mistake in the last one creates nothing.
func (f *certFlags) requests() (all []certs.Request, err error) {
	if len(f.brokers) == 0 {
		return nil, usage("--broker is missing: give each broker as --broker NAME=HOST[,HOST]...")
	}
	for _, text := range f.brokers {
		r, err := certs.ParseRequest(text)
		if err != nil {
			return nil, usage("--broker: %w", err)
		}
		if slices.ContainsFunc(all, func(other certs.Request) bool { return other.Name == r.Name }) {
			return nil, usage("--broker names %s twice: give all its hosts in one flag, with commas between them", r.Name)
		}
		all = append(all, r)
	}
	if f.shared {
		all = []certs.Request{certs.Share(all)}
	}
	return all, nil
}

func (f *certFlags) issue(w io.Writer, a *certs.Authority, requests []certs.Request) error {
	for _, r := range requests {
		if err := a.Issue(r, f.validFor); err != nil {
			return err
		}
		printLine(w, "created the certificate of %s: use --certs-dir %s", strings.Join(r.Brokers, ", "), filepath.Join(f.dir, r.Name))
	}
	return nil
}

func certInit() *cobra.Command {
	f := &certFlags{}
	cmd := &cobra.Command{
		Use:     "init",
		Short:   "Create a CA and a certificate for each broker",
		Example: "  varve cert init --dir certs --broker b1=b1.example.com,10.0.0.1 --broker b2=b2.example.com,10.0.0.2",
	}
	f.bindBrokers(cmd)
	f.bindCAValidity(cmd)
	return f.command(cmd, func([]string) error {
		requests, err := f.requests()
		if err != nil {
			return err
		}
		a, err := certs.NewAuthority(f.dir, f.caValidFor)
		if err != nil {
			return err
		}
		printLine(cmd.OutOrStdout(), "created a CA: clients use --ca %s", filepath.Join(f.dir, certs.CAFile))
		return f.issue(cmd.OutOrStdout(), a, requests)
	})
}

func certAdd() *cobra.Command {
	f, replace := &certFlags{}, false
	cmd := &cobra.Command{
		Use:     "add",
		Short:   "Create certificates for more brokers",
		Example: "  varve cert add --dir certs --broker b4=b4.example.com\n  varve cert add --dir certs --broker b1=b1.example.com,varve.example.com --replace",
	}
	f.bindBrokers(cmd)
	cmd.Flags().BoolVar(&replace, "replace", false, "replace an existing certificate, for example to change its hosts")
	return f.command(cmd, func([]string) error {
		requests, err := f.requests()
		if err != nil {
			return err
		}
		a, err := certs.OpenAuthority(f.dir)
		if err != nil {
			return err
		}
		for _, r := range requests {
			if a.Has(r.Name) && !replace {
				return fmt.Errorf("%s already holds a certificate: pass --replace, or extend it with \"varve cert renew\"", filepath.Join(f.dir, r.Name))
			}
		}
		return f.issue(cmd.OutOrStdout(), a, requests)
	})
}

func certRenew() *cobra.Command {
	f := &certFlags{}
	cmd := &cobra.Command{
		Use:     "renew [BROKER]...",
		Short:   "Replace certificates with new ones for the same hosts",
		Long:    "Replace the certificates and keys of the named brokers, or of all. Then copy each directory to its\nbroker, which needs no restart.",
		Example: "  varve cert renew --dir certs\n  varve cert renew b2 --dir certs --valid-for 90d",
		Args:    cobra.ArbitraryArgs,
	}
	f.bindValidity(cmd)
	return f.command(cmd, func(args []string) error {
		a, err := certs.OpenAuthority(f.dir)
		if err != nil {
			return err
		}
		names, err := a.Renew(args, f.validFor)
		for _, name := range names {
			printLine(cmd.OutOrStdout(), "renewed %s", filepath.Join(f.dir, name))
		}
		return err
	})
}

func certRotate() *cobra.Command {
	f := &certFlags{}
	cmd := &cobra.Command{
		Use:   "rotate-ca",
		Short: "Create a new CA, which is trusted beside the old one",
		Long: `Create a new CA, which signs all later certificates. A rotation has three steps. After each,
copy the directories to all brokers before you go on:

  1. varve cert rotate-ca   ca.crt holds both CAs; give it to all clients too
  2. varve cert renew       the brokers' certificates come from the new CA
  3. varve cert retire-ca   ca.crt holds only the new CA`,
		Example: "  varve cert rotate-ca --dir certs",
	}
	f.bindCAValidity(cmd)
	return f.command(cmd, func([]string) error {
		a, err := certs.OpenAuthority(f.dir)
		if err == nil {
			err = a.Rotate(f.caValidFor)
		}
		if err == nil {
			printLine(cmd.OutOrStdout(), "created a new CA: give %s to all brokers and clients, then run \"varve cert renew\"", filepath.Join(f.dir, certs.CAFile))
		}
		return err
	})
}

func certRetire() *cobra.Command {
	f := &certFlags{}
	cmd := &cobra.Command{
		Use:     "retire-ca",
		Short:   "Stop trusting the old CA after a rotation",
		Example: "  varve cert retire-ca --dir certs",
	}
	return f.command(cmd, func([]string) error {
		a, err := certs.OpenAuthority(f.dir)
		if err == nil {
			err = a.Retire()
		}
		if err == nil {
			printLine(cmd.OutOrStdout(), "removed the old CA: give %s to all brokers and clients", filepath.Join(f.dir, certs.CAFile))
		}
		return err
	})
}

func certList() *cobra.Command {
	f, asJSON, within := &certFlags{}, false, time.Duration(0)
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List and check the certificates in a directory",
		Long: `List the CAs and certificates in the CA's directory or in a broker's --certs-dir. The exit code is 1
if a broker would refuse one of the certificates, or if one expires within --expires-within.`,
		Example: "  varve cert list --dir certs\n  varve cert list --dir /etc/varve/certs --expires-within 30d",
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one JSON object for each certificate")
	cmd.Flags().DurationVar(&within, "expires-within", 0, "fail if a certificate or CA expires within this time")
	return f.command(cmd, func([]string) error {
		all, err := certs.List(f.dir)
		if err != nil {
			return err
		}
		var problems []string
		for _, s := range all {
			if s.Problem == "" && within > 0 && time.Until(s.Expires) < within {
				s.Problem = fmt.Sprintf("%s expires within %s", filepath.Join(f.dir, s.File), unit.Duration(within))
			}
			if s.Problem != "" {
				problems = append(problems, s.Problem)
			}
			if asJSON {
				err = cmp.Or(err, printJSON(cmd.OutOrStdout(), s))
			}
		}
		if !asJSON {
			err = printText(cmd.OutOrStdout(), func(w io.Writer) { printCertificates(w, all) })
		}
		if err == nil && len(problems) > 0 {
			err = fmt.Errorf("%s", strings.Join(problems, "\n"))
		}
		return err
	})
}

func printCertificates(w io.Writer, all []certs.Summary) {
	printLine(w, "FILE\tEXPIRES\tISSUER\tBROKERS\tHOSTS")
	for _, s := range all {
		expires := "-"
		if !s.Expires.IsZero() {
			expires = s.Expires.Format(time.RFC3339)
		}
		printLine(w, "%s\t%s\t%s\t%s\t%s", s.File, expires, cmp.Or(s.Issuer, "-"), cmp.Or(strings.Join(s.Brokers, ","), "-"), cmp.Or(strings.Join(s.Hosts, ","), "-"))
	}
}
