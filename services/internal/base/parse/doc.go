// Package parse checks the limits of a protobuf or JSON message before it is decoded.
//
// A decoder allocates a hundred bytes or more for a list element of two bytes. [Proto] and [JSON]
// go through the encoded message once, guided by its descriptor and without building it. They
// refuse a message that exceeds a limit, and estimate the memory that decoding any other takes. A
// message of a new service is covered without a change here.
//
// They do not validate. They stop at malformed input, where the decoder stops too and reports it.
//
// The package has no state and no locks.
package parse
