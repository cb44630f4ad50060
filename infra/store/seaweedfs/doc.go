// Package seaweedfs holds the tests that run on a real SeaweedFS, an S3 store that lists
// keys folder by folder. It also finds and installs the server.
//
// The tests have the build tag seaweedfs and are run by `make test-seaweedfs`, because Go alone
// cannot install the server. The tests use the binary that the variable WEED names, or else
// the pinned release that `make deps` installs from conda-forge into the user's cache directory.
// The server listens on 127.0.0.1 only, with its telemetry off.
//
// Applications do not need this package; they use package sdk.
package seaweedfs
