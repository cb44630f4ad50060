// Package manual tests the README and the manual: it runs their shell examples against a real
// server, and checks their links.
//
// The "sh" code blocks of a page run in order in one shell, in an empty directory, with a fresh
// "varve dev". Any command that fails ends the test. Output and commands that cannot run there
// belong in "text" blocks. Package loadtest/system/secure runs the "bash" blocks, which need a cluster.
//
// Applications do not need this package; they use package sdk.
package manual
