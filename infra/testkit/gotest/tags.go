package gotest

// SystemTag is the build tag of the tests that need FUSE, strace, root or another
// program. `make test-system` runs them.
const SystemTag = "system"

// Tags returns the value of the go command's -tags flag that selects every test in the tree.
func Tags() string { return SystemTag + ",seaweedfs,deploy,kafka,web,soak,minio,versity,cost" }
