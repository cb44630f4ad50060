// Package middlebox stands for a gateway in tests. It can slow connections down, or forget them: they then accept
// all bytes and pass none. Its connections are in memory, so it works in simulated time.
//
// Applications do not need this package; they use package sdk.
package middlebox
