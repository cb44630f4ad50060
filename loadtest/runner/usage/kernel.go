package usage

import (
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/prometheus/procfs"
)

// inspect reads a process's state; the zero one if it is gone.
func inspect(pid int) state {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return state{}
	}
	stat, err := p.Stat()
	if err != nil {
		return state{}
	}
	s := state{life: int64(pid), cpu: stat.CPUTime(), memory: uint64(stat.ResidentMemory())}
	if status, err := p.NewStatus(); err == nil {
		s.anonymous = status.RssAnon
	}
	if io, err := p.IO(); err == nil {
		s.disk = &Disk{Read: io.ReadBytes, Written: io.WriteBytes}
	}
	return s
}

// Resident is the resident memory of a process now, in bytes.
func Resident(pid int) (uint64, error) {
	if s := inspect(pid); s.memory > 0 {
		return s.memory, nil
	}
	return 0, fmt.Errorf("memory of process %d: it has ended, or this system has no /proc", pid)
}

// CPUSeconds is the user and system time that a process has used so far.
func CPUSeconds(pid int) (float64, error) {
	if s := inspect(pid); s.memory > 0 {
		return s.cpu, nil
	}
	return 0, fmt.Errorf("processor time of process %d: it has ended, or this system has no /proc", pid)
}

// DirBytes is what the files under a directory take on the disk, as du counts it. Files that
// vanish meanwhile, or cannot be seen, are left out.
func DirBytes(dir string) (total uint64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error { // never fails
		if err == nil && info.Mode().IsRegular() {
			total += allocated(info)
		}
		return nil
	})
	return total
}
