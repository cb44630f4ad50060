package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/wal/frame"
	"github.com/varve-io/varve/wal/vfs"
)

// Salvaged describes what [Salvage] did, or would do.
type Salvaged struct {
	Cause  error  // the corruption that fails Open; nil when there is none
	Action string // what is kept and what is given up, as a sentence
	// Unmounted says that the folder of the checkpoints is empty, as it is when its disk is
	// not mounted. Only an operator can tell whether the checkpoint is lost.
	Unmounted bool

	// Cluster and Broker are the directory's owner, and zero if no superblock can be read.
	Cluster meta.ClusterID
	Broker  meta.BrokerID
	// Storage is the directory's storage id, and zero if its file cannot be read.
	Storage meta.StorageID
}

// Salvage makes a data directory usable that Open refuses as corrupt. It keeps the longest
// prefix of the log that it can read and destroys the rest. The directory takes a new
// storage id at the next Open, so none of its replicas is trusted. With dryRun, or when
// the directory has no such corruption, nothing is changed. An interrupted Salvage can be
// run again.
//
// A directory without log files is refused, because its disk may only be unmounted.
func Salvage(fsys vfs.FS, dir string, dryRun bool) (Salvaged, error) {
	lock, err := fsys.Lock(path.Join(dir, lockFile))
	if errors.Is(err, vfs.ErrLocked) {
		return Salvaged{}, meta.Errorf(meta.ErrUnavailable, "data directory %s is in use: stop the broker that is using it: %w", dir, err)
	}
	if err != nil {
		return Salvaged{}, fmt.Errorf("locking data directory %s: %w", dir, err)
	}
	s := &salvage{fs: fsys, dir: dir}
	defer func() {
		for _, f := range slices.Concat(s.found.files, s.found.blank) {
			_ = f.f.Close() // writes were synced
		}
		_ = lock.Close()
	}()
	if err := s.plan(); err != nil || s.Cause == nil || dryRun {
		return s.Salvaged, err
	}
	return s.Salvaged, s.apply()
}

// salvage is one run of [Salvage].
type salvage struct {
	Salvaged
	fs  vfs.FS
	dir string

	super *superblocks // nil when neither slot can be read
	found recovery
	cut   Position // the log is cut here; 0 keeps all of it
	reset bool     // nothing of the log is kept
}

// note records corruption as the cause and returns any other error.
func (s *salvage) note(err error) error {
	if !errors.Is(err, meta.ErrCorrupt) {
		return err
	}
	if s.Cause == nil { // the advice leads here
		s.Cause = meta.Errorf(meta.ErrCorrupt, "%s", strings.NewReplacer(": "+advice, "", "; "+advice, "").Replace(err.Error()))
	}
	return nil
}

// plan decides what to keep. It writes nothing.
func (s *salvage) plan() error {
	names, err := s.fs.List(path.Join(s.dir, walDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !slices.ContainsFunc(names, isLogFile) {
		return meta.Invalidf("%s holds no log file, so there is nothing to salvage: %s", path.Join(s.dir, walDir), noFilesAdvice)
	}
	if err := s.readSuperblock(); err != nil {
		return err
	}
	s.Storage, _ = readStorageID(s.fs, s.dir) // zero after an error
	if s.reset = s.super == nil; !s.reset {
		s.Cluster, s.Broker = s.super.current.Cluster, s.super.current.Broker
		if err := s.readLog(); err != nil {
			return err
		}
	}
	switch {
	case s.reset:
		s.Action = "The whole log is discarded. Records that are in the bucket or on other brokers are not affected."
		if names, _ := s.fs.List(path.Join(s.dir, checkpointDir)); len(names) == 0 && s.super != nil && s.super.current.Checkpoint.Name != "" {
			s.Unmounted = true
			s.Action += " The folder checkpoints is empty: if it is on another disk, mount that disk instead."
		}
	case s.cut != 0:
		s.Action = fmt.Sprintf("The log is kept up to position %d (log file %s). Everything written after it is discarded, for all streams.", s.cut, s.found.scan.file.name)
	case s.Cause != nil:
		s.Action = "The whole readable log is kept."
	}
	return nil
}

func isLogFile(name string) bool {
	_, ok := fileNumber(name)
	return ok
}

// readSuperblock falls back to the surviving slot and the newest intact checkpoint.
func (s *salvage) readSuperblock() (err error) {
	if s.super, err = openSuperblocks(s.fs, s.dir); err == nil && s.super.current.Sequence == 0 {
		s.super, err = nil, checkEmpty(s.fs, s.dir)
	}
	if err == nil {
		return nil
	}
	if err := s.note(err); err != nil {
		return err
	}
	for i, slot := range superblockSlots {
		b, err := vfs.ReadFile(s.fs, path.Join(s.dir, slot), maxSmallFile)
		if err != nil {
			continue
		}
		if got, err := decodeSuperblock(slot, b); err == nil && got.slot() == i && (s.super == nil || got.Sequence > s.super.current.Sequence) {
			s.super = &superblocks{fs: s.fs, dir: s.dir, current: *got}
		}
	}
	if s.super == nil {
		return nil
	}
	names, err := s.fs.List(path.Join(s.dir, checkpointDir))
	for _, name := range names { // sorted by age
		if ref, ok := s.checkpointRef(name); ok {
			s.super.current.Checkpoint = ref
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// checkpointRef returns what a superblock says about an intact checkpoint file.
func (s *salvage) checkpointRef(name string) (checkpointRef, bool) {
	if !isCheckpointName(name) {
		return checkpointRef{}, false
	}
	f, err := s.fs.OpenRead(path.Join(s.dir, checkpointDir, name))
	if err != nil {
		return checkpointRef{}, false
	}
	defer func() { _ = f.Close() }()
	ref, head := checkpointRef{Name: name}, make([]byte, checkpointHead)
	_, err = f.ReadAt(head, 0)
	if err == nil {
		ref.Size, err = f.Size()
	}
	if err == nil {
		ref.Replay = Position(binary.LittleEndian.Uint64(head[8:]))
		ref.CRC, err = checkpointSum(f, ref.Size)
	}
	if err == nil {
		_, err = s.checkpoints().load(ref, func(*checkpointSection) error { return nil })
	}
	return ref, err == nil
}

func (s *salvage) checkpoints() *checkpoints {
	return &checkpoints{fs: s.fs, dir: path.Join(s.dir, checkpointDir)}
}

// readLog reads the log as Open does and finds the place to cut it.
func (s *salvage) readLog() error {
	id := &identity{super: s.super, Tail: tailDenied}
	var err error
	if id.was, err = readStorageID(s.fs, s.dir); !errors.Is(err, fs.ErrNotExist) {
		if err := s.note(err); err != nil {
			return err
		}
	}
	run, _, err := readRunState(s.fs, s.dir)
	if err != nil {
		return err
	}
	if run != nil && run.Storage == id.was && run.Phase == phaseStopped {
		id.Tail, id.End = tailProven, run.End
	}
	r := &s.found
	*r = *newRecovery(&Options{FS: s.fs, Dir: s.dir, Replay: keepDamage{}}, &folder{fs: s.fs, dir: path.Join(s.dir, walDir)}, id, newIndex())
	if err = r.examine(s.checkpoints()); err == nil {
		return nil
	}
	if r.scan.file != nil {
		s.cut = r.scan.stop()
		if r.scan.dangling {
			s.cut = r.scan.at
		}
	}
	// A checkpoint that describes records beyond the cut cannot be used.
	s.reset = r.scan.file == nil || r.covered > s.cut || len(r.unknown) > 0
	return s.note(err)
}

// keepDamage is a replayer that accepts everything.
type keepDamage struct{ noReplay }

func (keepDamage) Unreadable(ShardNumber, *Damage) error { return nil }
func (keepDamage) Skipped(ShardNumber, *Damage) error    { return nil }

// apply carries out the plan. The storage id goes first, so that no later state of the
// directory is trusted, wherever a crash interrupts the rest.
func (s *salvage) apply() error {
	if err := s.remove("", func(name string) bool { return name == storageIDFile || name == runStateFile }); err != nil {
		return err
	}
	if s.super == nil {
		if err := s.remove("", func(name string) bool { return slices.Contains(superblockSlots[:], name) }); err != nil {
			return err
		}
	} else {
		next := s.super.current
		if s.reset {
			next.Checkpoint = checkpointRef{}
		}
		if err := s.super.write(next); err != nil {
			return err
		}
	}
	switch {
	case s.reset:
		if err := s.remove(checkpointDir, func(name string) bool { return !volumeEntry(name) }); err != nil {
			return err
		}
		return s.remove(walDir, isLogFile)
	case s.cut != 0:
		return s.truncate()
	}
	return nil
}

// remove durably deletes the chosen files of a folder in the data directory.
func (s *salvage) remove(folder string, chosen func(name string) bool) error {
	dir := path.Join(s.dir, folder)
	names, err := s.fs.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		if err == nil && chosen(name) {
			err = s.fs.Remove(path.Join(dir, name))
		}
	}
	if err != nil {
		return fmt.Errorf("salvaging %s: %w", dir, err)
	}
	return s.fs.SyncDir(dir)
}

// truncate frees the files after the cut and zeroes the rest of the file that holds it.
func (s *salvage) truncate() error {
	last := s.found.scan.file
	for _, f := range s.found.files {
		if f.first() > last.first() {
			if err := erase(f); err != nil {
				return err
			}
		}
	}
	err := writeZeroes(last.f, max(last.offset(s.cut), frame.Block), last.size)
	if err == nil {
		err = last.f.Sync()
	}
	if err != nil {
		return fmt.Errorf("truncating log file %s at position %d: %w", last.name, s.cut, err)
	}
	return nil
}
