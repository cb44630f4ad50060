package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// deviceWritten returns the bytes that all processes have written to the block device of a directory.
func deviceWritten(dir string) (uint64, error) {
	const sectorsWrittenField, sectorBytes = 6, 512 // See Documentation/block/stat.rst of Linux.
	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil {
		return 0, fmt.Errorf("stat %s: %w", dir, err)
	}
	file := fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Dev), unix.Minor(stat.Dev))
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, fmt.Errorf("find the block device of %s (set -dir to a directory on ext4 or XFS): %w", dir, err)
	}
	fields := strings.Fields(string(text))
	if len(fields) <= sectorsWrittenField {
		return 0, fmt.Errorf("%s has only %d fields", file, len(fields))
	}
	sectors, err := strconv.ParseUint(fields[sectorsWrittenField], 10, 64)
	return sectors * sectorBytes, err
}

// syncDisks writes all dirty pages of the machine.
func syncDisks() { unix.Sync() }
