// Package profile stores the saved contexts of the command line: named sets of connection settings,
// of which one may be the current one.
//
// All contexts are in one YAML file that only its owner can read. A change locks the file against
// other processes and replaces it atomically, so readers need no lock. Keys that this release does
// not know are kept when the file is rewritten.
package profile
