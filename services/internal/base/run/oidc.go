package run

import "github.com/spf13/pflag"

// OIDC holds the settings of identity providers.
type OIDC struct {
	Issuers, Audiences         []string
	Rules, CA                  string // Paths.
	ClientID, ClientSecretFile string
	LoginScopes                []string
	MachineClients, NameClaims []string
	TokenFiles                 []string // Each is ISSUER=FILE.
}

func (o *OIDC) bind(flags *pflag.FlagSet) {
	flags.StringSliceVar(&o.Issuers, "oidc-issuer", nil, "URLs of the OpenID Connect providers whose tokens are accepted; people sign in at the first")
	flags.StringSliceVar(&o.Audiences, "oidc-audience", nil, "audiences of which a provider's token must have one, unless it is for --oidc-client-id")
	flags.StringVar(&o.Rules, "oidc-rules", "", "YAML file with the rules that map claims to scopes; it is reloaded when it changes")
	flags.StringVar(&o.CA, "oidc-ca", "", "PEM file of certificate authorities to trust for the providers, besides the system's")
	flags.StringVar(&o.ClientID, "oidc-client-id", "", `id of the cluster as a client of the first provider, for "varve login" and the console`)
	flags.StringVar(&o.ClientSecretFile, "oidc-client-secret-file", "", "file that holds the secret of that client, if it has one")
	flags.StringSliceVar(&o.LoginScopes, "oidc-login-scopes", nil, "OAuth scopes that a sign-in asks for (default: those of email, profile, groups and offline_access that the provider supports)")
	flags.StringSliceVar(&o.MachineClients, "oidc-machine-client", nil, "values of the claim client_id with which a token needs no audience, as for Amazon Cognito")
	flags.StringSliceVar(&o.NameClaims, "oidc-name-claim", nil, "claims that name a user in the audit log; the first that is present counts, or else the subject (default: email)")
	flags.StringSliceVar(&o.TokenFiles, "oidc-discovery-token-file", nil, "ISSUER=FILE for a provider that shows its keys only with the token in that file, as Kubernetes does")
	MarkPaths(flags, "oidc-rules", "oidc-ca", "oidc-client-secret-file")
}
