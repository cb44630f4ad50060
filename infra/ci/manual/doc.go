// Package manual finds the examples of the README and the manual, and runs them against a real server.
// Its tests run the shell examples, and check the links. Package loadtest/system/web runs the Python and
// JavaScript examples, and loadtest/upgrade those of the last release.
//
// The "sh" code blocks of a page run in order in one shell, in an empty directory, with a fresh
// "varve dev". Any command that fails ends the test. Output and commands that cannot run there
// belong in "text" blocks. Package loadtest/system/secure runs the "bash" blocks, which need a cluster.
//
// Applications do not need this package; they use package sdk.
package manual
