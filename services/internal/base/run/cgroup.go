package run

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// unlimited is a size from which a cgroup v1 limit means no limit. The kernel writes the largest
// multiple of the page size.
const unlimited = 1 << 62

// cgroupMemory returns the lowest memory limit of this process's control group and its ancestors,
// or zero if there is none. Root is the root of the file system.
func cgroupMemory(root fs.FS) Bytes {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // Other systems have neither file.
	mounts, _ := fs.ReadFile(root, "proc/self/mountinfo")
	var lowest Bytes
	for line := range strings.Lines(string(groups)) {
		// A line is ID:CONTROLLERS:PATH. The line of cgroup v2 names no controllers.
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		if len(fields) != 3 || fields[1] != "" && !hasMemoryController(fields[1]) {
			continue
		}
		v2, files := fields[1] == "", []string{"memory.limit_in_bytes"}
		if v2 {
			files = []string{"memory.max", "memory.high"} // The kernel throttles a group above memory.high.
		}
		for _, dir := range cgroupDirs(string(mounts), fields[2], v2) {
			for _, file := range files {
				lowest = lowerLimit(lowest, readLimit(root, path.Join(dir, file), ""))
			}
			if !v2 { // This also covers ancestors that are not visible in a container.
				lowest = lowerLimit(lowest, readLimit(root, path.Join(dir, "memory.stat"), "hierarchical_memory_limit "))
			}
		}
	}
	return lowest
}

func hasMemoryController(list string) bool {
	return slices.Contains(strings.Split(list, ","), "memory")
}

// cgroupDirs returns the directories of a group and of its ancestors that are mounted.
func cgroupDirs(mountinfo, group string, v2 bool) (dirs []string) {
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace
	for line := range strings.Lines(mountinfo) {
		// A line is ID PARENT DEVICE ROOT MOUNTPOINT OPTIONS... - TYPE SOURCE OPTIONS.
		before, after, _ := strings.Cut(line, " - ")
		mount, kind := strings.Fields(before), strings.Fields(after)
		if len(mount) < 5 || len(kind) < 2 {
			continue
		}
		if v2 && kind[0] != "cgroup2" || !v2 && (kind[0] != "cgroup" || !hasMemoryController(kind[len(kind)-1])) {
			continue
		}
		below, ok := strings.CutPrefix(group+"/", strings.TrimSuffix(unescape(mount[3]), "/")+"/")
		if !ok || strings.HasPrefix(below, "../") {
			continue // The mount shows another part of the hierarchy.
		}
		for dir := path.Clean("/" + below); ; dir = path.Dir(dir) {
			if dirs = append(dirs, path.Join(unescape(mount[4]), dir)); dir == "/" {
				break
			}
		}
	}
	return dirs
}

// readLimit returns the number on the line of a file that starts with prefix, or zero for no limit.
func readLimit(root fs.FS, name, prefix string) Bytes {
	text, _ := fs.ReadFile(root, strings.TrimPrefix(name, "/")) // A missing file sets no limit.
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, prefix); ok {
			if n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64); err == nil && n > 0 && n < unlimited {
				return Bytes(n)
			}
		}
	}
	return 0
}

// lowerLimit returns the lower of two limits, where zero means no limit.
func lowerLimit(a, b Bytes) Bytes {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
