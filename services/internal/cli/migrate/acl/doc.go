// Package acl translates the ACLs of a Kafka cluster into the scopes of Varve's tokens. It does no I/O.
//
// A scope never gives a principal records that its ACLs did not. Where a rule has no exact equivalent,
// the principal gets less, and the report names the rule with the reason. Where a verb allows more than
// the operation that it replaces, the report has a note.
//
// The ACLs do not show a broker's super.users or allow.everyone.if.no.acl.found, so the rights that
// come from those settings are not translated.
package acl
