// Package shell runs a user's shell command once for each record, and quotes the commands that Varve suggests.
//
// A command gets its whole input or does not start: the input is a file, which stays complete if this
// process dies. On Unix, each command has a session of its own, so the signals of a terminal do not
// reach it, and it can be stopped together with its children. A watchdog process kills the running
// commands if this process is killed.
package shell
