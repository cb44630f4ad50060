// Package access decides who may do what.
//
// A protocol turns the credentials of a request or connection into a [Principal] and passes it
// to each operation of package api. The operation describes what it is about to do as an
// [Action] and asks the [Authorizer] before it looks up any name, so a refusal does not reveal
// whether the name exists. Protocols make no access decisions of their own.
//
// # Credentials
//
// An [Authority] knows six kinds of credential:
//
//   - A token has a row in the catalog with the SHA-256 of its secret. Its id is its issuer's id,
//     a dot and a name, so the rows form a tree under the root token. A token is valid only while
//     all its ancestors exist and are enabled.
//   - A JWT is signed by the broker that issued it, and names the token that it depends on.
//   - The token of an identity provider has no row. Package oidc checks it and finds its scopes.
//     After a sign-in, the provider's claims are in a JWT that a broker has signed.
//   - A Kafka client's certificate gets its scopes from rules too. The broker that saw the handshake
//     signs a JWT with the chain, so that it can forward requests. No client gets that JWT.
//   - A broker's peer credential identifies it to other brokers.
//   - A broker's recovery key, a file in its data directory, can only replace the root token.
//
// A broker generates its signing key, peer credential and recovery key at each start, and
// publishes their public parts on a lease. The catalog holds nothing that a client could log in with.
//
// # Consistency
//
// Decisions read an immutable copy of all tokens and take no lock. [Authority.Run] compares the
// copy's version with the catalog's twice a second, and ends the calls whose credential is no
// longer valid. An unknown credential causes an immediate comparison, so a new token works at once
// on every broker. Every change is a compare-and-swap on the version.
//
// # Locks
//
// The order is Authority.writing, Authority.reading. Authority.mu and call.mu are leaves.
package access
