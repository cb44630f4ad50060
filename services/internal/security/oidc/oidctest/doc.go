// Package oidctest runs the identity provider mockoidc on loopback, for tests. It signs everyone in as
// a member of the group "engineering".
package oidctest
