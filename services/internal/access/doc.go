// Package access decides who may do what.
//
// A protocol turns the credentials of a request or connection into a [Principal] and passes it
// to each operation of package api. The operation describes what it is about to do as an
// [Action] and asks the [Authorizer] before it looks up any name, so a refusal does not reveal
// whether the name exists. Protocols make no access decisions of their own.
//
// The package holds no locks and starts no goroutines.
package access
