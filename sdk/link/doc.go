// Package link carries frames both ways over one connection that began as an HTTP/1.1
// request and was upgraded (RFC 9110, section 7.8). It is the short way for what Connect
// streams carry too: appending sessions, and what brokers say to each other. Whoever is
// refused the upgrade, by a proxy for example, uses the Connect call instead.
//
// Two things make it cheaper than HTTP/2. All frames that are ready together leave in one
// system call, whichever channel they belong to; and whoever reads the connection acts on
// a frame at once, with no goroutine for each channel in between.
//
//	GET /path HTTP/1.1                     HTTP/1.1 101 Switching Protocols
//	Connection: Upgrade             -->    Connection: Upgrade
//	Upgrade: varve-link/1                  Upgrade: varve-link/1
//	Varve-Silence-Ms: 20000
//
// Then frames, their numbers little-endian:
//
//	0        4         12     13
//	+--------+---------+------+----------------
//	| length | channel | kind | length bytes
//
// Kind 0 is a heartbeat, and empty. Either side sends them while it has nothing else to
// say, and hangs up when it has waited for a byte for the time of silence. Nobody has to
// answer one, so a side that stops reading, to slow the other down, stays connected.
//
// # Appending sessions
//
// At [AppendPath] a channel is one StreamService.AppendSession, by the rules of that call.
// The client numbers them, never the same twice on a connection.
//
//	client                                   server
//	Open    AppendSessionOpen        -->
//	                                 <--     Answer  AppendSessionResponse: opened
//	Batch   a record batch           -->
//	                                 <--     Answer  AppendSessionResponse, one a batch, in order
//	End     empty                    --> or
//	                                 <--     End     ErrorDetail
//
// Frames of a channel that has ended are ignored.
//
// A [Conn] has one reader; all else is safe for concurrent use.
//
// Applications do not need this package; they use package sdk.
package link
