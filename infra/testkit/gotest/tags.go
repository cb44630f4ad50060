package gotest

// SystemTag is the build tag of the tests that need FUSE, strace, root or another
// program. `make test-system` runs them.
const SystemTag = "system"

// AllTags is a fixed list of build tags, because a released constant keeps its value. [Tags] has all of them.
const AllTags = SystemTag + ",seaweedfs,deploy,kafka,web"

// Tags returns the value of the go command's -tags flag that selects every test in the tree.
func Tags() string { return AllTags + ",soak,minio,versity,cost" }
