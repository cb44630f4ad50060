package run

import "github.com/spf13/pflag"

// Browsers says which web pages may use a server.
type Browsers struct {
	AllowedOrigins []string // The pages that may call the server.
	AllowedHosts   []string // More names under which a server without tokens may be called.
}

func (b *Browsers) bind(flags *pflag.FlagSet) {
	flags.StringSliceVar(&b.AllowedOrigins, "allowed-origins", []string{"self"},
		"web pages that may call this server, as SCHEME://HOST[:PORT],...; HOST may begin with \"*.\"; localhost means pages on loopback, self the server's own origin if tokens are on or it is on loopback, none no page, and * every page; varve dev adds localhost to the default")
	flags.StringSliceVar(&b.AllowedHosts, "allowed-hosts", nil,
		"DNS names under which a server without tokens may be called, besides localhost and those of --listen and --advertise; a name may begin with \"*.\", and * allows all")
}

// AllowLocalPages lets the pages on localhost call a development server, unless --allowed-origins is given.
func AllowLocalPages(flags *pflag.FlagSet) {
	if !flags.Changed("allowed-origins") {
		_ = flags.Set("allowed-origins", "localhost,self") // The value is valid.
	}
}
