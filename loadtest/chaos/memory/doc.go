// Command memory checks that a broker stays within its memory limit while many clients of every kind
// read and write at once.
//
//	go run ./loadtest/chaos/memory -limit 512 -clients 200 -for 30s
//
// It fails if the broker's resident memory has ever exceeded the limit, if a kind of client is not served after the load,
// or if a call failed for another reason than throttling. It reads the peak from /proc, so it needs Linux.
package main
