// Package loopback is where a server is reached that only its own test knows: a port
// of this machine that stays the test's, or a network in memory.
//
// A port that was found free and let go may be somebody else's before it is used, and
// so may the port of a server that was stopped and is to come back. [Hold] keeps it:
//
//	address, err := loopback.Hold()
//	// connections to it are refused; a server that is told the address may listen
//	// there, stop, and listen again
//
// A [Network] never leaves the process. In a bubble of testing/synctest those who wait
// for its connections count as blocked, which those of a real socket never do, so that
// time-outs of server and client are exact, however slow the machine is:
//
//	network := &loopback.Network{}
//	go server.Serve(network.Listen())
//	client := http.Client{Transport: &http.Transport{DialContext: network.Dial}}
//
// Everything here is safe for concurrent use.
//
// Applications do not need this package; they use package sdk.
package loopback
