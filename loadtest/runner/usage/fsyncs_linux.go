package usage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// tracepoints fire when a file is synced: by fsync, fdatasync, or a write with O_SYNC. Those
// of the system calls would miss the last, and slow down every system call on the machine.
var tracepoints = map[int64]string{
	unix.EXT4_SUPER_MAGIC: "ext4/ext4_sync_file_enter",
	unix.XFS_SUPER_MAGIC:  "xfs/xfs_file_fsync",
}

func tracepoint(dir string) (id uint64, err error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return 0, fmt.Errorf("its data directory: %w", err)
	}
	name, known := tracepoints[int64(fs.Type)]
	if !known {
		return 0, errors.New("the data is on neither ext4 nor XFS")
	}
	text, err := os.ReadFile("/sys/kernel/tracing/events/" + name + "/id")
	if err != nil {
		return 0, fmt.Errorf("that takes root, and tracefs mounted: %w", err)
	}
	return strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
}

// fsyncCounter is a perf event for each thread. Threads that start later inherit one.
type fsyncCounter []*os.File

// countFsyncs begins to count a process's syncs on the kind of file system that dir is on.
func countFsyncs(pid int, dir string) (fsyncCounter, error) {
	id, err := tracepoint(dir)
	if err != nil {
		return nil, err
	}
	attr := unix.PerfEventAttr{Type: unix.PERF_TYPE_TRACEPOINT, Config: id, Bits: unix.PerfBitInherit}
	for range 10 {
		var c fsyncCounter
		before := threads(pid)
		for _, thread := range before {
			fd, err := unix.PerfEventOpen(&attr, thread, -1, -1, unix.PERF_FLAG_FD_CLOEXEC)
			if err == nil {
				c = append(c, os.NewFile(uintptr(fd), "perf event"))
			} else if !errors.Is(err, unix.ESRCH) {
				c.close()
				return nil, fmt.Errorf("that takes root or CAP_PERFMON: perf_event_open: %w", err)
			}
		}
		if slices.Equal(before, threads(pid)) {
			return c, nil
		}
		c.close() // a thread that began meanwhile may have inherited an event, or not
	}
	return nil, errors.New("threads come and go too fast")
}

func threads(pid int) (ids []int) {
	all, _ := procfs.AllThreads(pid) // a process that has ended has none
	for _, thread := range all {
		ids = append(ids, thread.PID)
	}
	return ids
}

// read returns the count so far, also after the process has ended.
func (c fsyncCounter) read() (total uint64, err error) {
	for _, event := range c {
		var n uint64
		if err := binary.Read(event, binary.NativeEndian, &n); err != nil {
			return 0, err
		}
		total += n
	}
	return total, nil
}

func (c fsyncCounter) close() {
	for _, event := range c {
		_ = event.Close() // it was only read
	}
}
