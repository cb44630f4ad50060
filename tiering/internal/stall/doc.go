// Package stall limits the time for which work makes no progress, however long all of it takes.
//
// The code that waits calls [WithTimeout]. The code that works finds that limit in its context, and calls [Progress]
// after each step that has succeeded. A long step that may still fail, such as one attempt to upload, has a limit of
// its own and calls [Hold] for the outer ones. A retry loop that moves bytes and never succeeds therefore still ends.
//
// A limit's lock is never held together with another lock.
package stall
