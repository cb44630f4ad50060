// Package disk gives a process a disk that forgets: a directory on which a power cut
// takes everything that was not synced, fsync fails, or room runs out, on demand.
//
//	program, err := disk.Build(ctx, dir)
//	d, err := disk.Mount(ctx, program, dir+"/data", 1<<30)
//	... start a process on it, let it write, kill it ...
//	err = d.Cut(disk.Nothing, seed)    // the power cut; the disk is back at once
//	... start the process again ...
//	err = d.Close()
//
// The file system is FUSE's, and its memory is [vfstest.Mem]: what survives is what the
// tests of the log call durable, so data wants fsync, and a name wants an fsync of its
// directory. Files can be mapped for reading. Nothing of it is ever on a real disk.
//
// A program of its own (disk/forget) serves each disk, since a process that waits for
// its own file system can hang for good. It ends, and takes the mount away, when the
// pipe to it closes: also when the one who mounted it is killed.
//
//	this process --"cut torn 7"--> forget --FUSE--> kernel <-- the process under test
//	             <-----"ok"-------
//
// It needs Linux, /dev/fuse, and root or fusermount. A [Disk] is safe for concurrent use.
//
// Applications do not need this package; they use package sdk.
package disk
