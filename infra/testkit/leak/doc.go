// Package leak finds goroutines that outlive their owner, for tests.
//
// It is goleak with patience: a goroutine that was told to end may need a moment for it,
// and on a busy machine a moment is longer than the half second that goleak looks for.
//
// Applications do not need this package; they use package sdk.
package leak
