// Package vfstest has the file systems for tests. [Mem] lives in memory, and loses what a power cut
// would lose. [Fault] wraps another file system, and fails the operations that its rules select.
//
// Applications do not need this package; they use package sdk.
package vfstest
