// Package api has the steps that every operation of a broker takes, for all protocols.
//
// The operations are in the packages below this one: recordapi, streamapi, groupapi, queueapi, feedapi, tableapi,
// transactionapi, migrateapi and adminapi. Package node builds them on one [Core], and package facade hands them to the
// protocols. A protocol decodes a request, calls one operation with a [Caller], and encodes the result. None of
// these packages uses HTTP, Connect or protobuf types.
//
// # An operation
//
// Each operation takes these steps itself:
//
//	parse the name -> authorize -> resolve the stream -> validate and limit -> run
//	                                                                            |
//	                       forward to the leader <- another broker leads the shard
//
// The authorizer is asked before any name is looked up. A request that names no incarnation
// means the stream that has the name now, so an operation that met a deleted stream in the
// broker's cache is repeated once if that is safe.
//
// A single call for a shard that another broker leads goes to that broker by
// [OrForward], at most once and only if it was certainly not applied here. Sessions are never
// forwarded: they fail with the leader's address. See [Caller.NoForwarding].
//
// A call that must outlast a change of leader is repeated by [Server.Retry].
//
// # Credentials
//
// A protocol passes each request or connection to [Server.Admit] and each result to [Conclude].
// The context then ends when the credential does, so an operation that waits needs only to watch
// its context and return the cause.
//
// # Quotas
//
// A protocol gives each request's [Caller] a [Call]. The first authorization charges the
// request to its namespace. charge.go has the calls by which operations charge bytes.
//
// # Errors
//
// Operations return ordinary Go errors. [Classify] turns any of them into a [Failure], which
// says what went wrong, whether a retry can succeed, and whether the request may have been
// applied. A protocol maps each [Class] to its own codes and inspects errors in no other way.
//
// # Locks
//
// The only mutex counts series of calls, and is held for no other call.
package api
