package kafka

import (
	"context"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/security/access"
)

// This file chooses the namespace of a connection.

// namespaceChoice is what a client's login says about its namespace.
type namespaceChoice struct {
	name string
	// explicit is set if the name can only mean a namespace. A plain user name may also be any text.
	explicit bool
}

// choiceOfUser reads a user name of the form NAMESPACE or NAMESPACE/USER.
func choiceOfUser(user string) namespaceChoice {
	name, _, explicit := strings.Cut(user, "/")
	return namespaceChoice{name: name, explicit: explicit}
}

// namespaceError is the refusal of a login whose credential is valid.
type namespaceError struct{ error }

func (e namespaceError) Unwrap() error { return e.error }

func refuseNamespace(format string, args ...any) error {
	return namespaceError{meta.Errorf(meta.ErrUnauthenticated, format, args...)}
}

// chooseNamespace returns the namespace that the login names. Otherwise it returns the server's or, if the caller has
// no scope there, the only one in which it has some. Its errors do not quote the user name, which may be a secret.
func (c *conn) chooseNamespace(ctx context.Context, p access.Principal, choice namespaceChoice) (string, error) {
	visible, all, err := c.server.api.Authority().VisibleNamespaces(ctx, p)
	if err != nil {
		return "", err
	}
	if all {
		return c.chooseAmongAll(ctx, choice)
	}
	choices := strings.Join(visible, ", ")
	switch {
	case slices.Contains(visible, choice.name):
		return choice.name, nil
	case choice.explicit:
		return "", refuseNamespace("the token has no scope in the namespace that the login names: choose one of %s", choices)
	case len(visible) == 0, slices.Contains(visible, c.server.opts.Namespace):
		return c.server.opts.Namespace, nil
	case len(visible) == 1:
		return visible[0], nil
	}
	return "", refuseNamespace("the client has scopes in the namespaces %s, and a connection works in one: %s", choices, adviceToChoose(c.login.mechanism, visible[0]))
}

// chooseAmongAll is chooseNamespace for a caller whose scopes include every namespace.
func (c *conn) chooseAmongAll(ctx context.Context, choice namespaceChoice) (string, error) {
	valid := meta.ValidateNamespace(choice.name) == nil
	switch {
	case choice.explicit && !valid:
		return "", refuseNamespace("the login names no valid namespace: write the user name as NAMESPACE/USER")
	case choice.explicit:
		return choice.name, nil
	case !valid, choice.name == c.server.opts.Namespace:
		return c.server.opts.Namespace, nil
	}
	exists, err := c.server.api.NamespaceExists(ctx, choice.name)
	if err != nil {
		return "", err
	}
	if exists {
		return choice.name, nil
	}
	return c.server.opts.Namespace, nil
}

// adviceToChoose says how a client of a SASL mechanism names a namespace. The mechanism is empty for a certificate.
func adviceToChoose(mechanism, example string) string {
	switch mechanism {
	case "":
		return "give its certificate scopes in only one in --kafka-client-rules"
	case mechanismPlain:
		return "use that one as the user name, as in sasl.username=" + example
	case mechanismOAuth:
		return "name that one in the SASL extension namespace, as in namespace=" + example
	}
	return "put that one before the user name, as in sasl.username=" + example + "/TOKEN_ID"
}
