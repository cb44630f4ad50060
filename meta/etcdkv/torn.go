package etcdkv

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"os"
	"slices"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"google.golang.org/protobuf/proto"
)

// A record of etcd's log is a header and a walpb.Record. A header of zeros ends the log.
const (
	recordHeaderBytes = 8
	recordLengthMask  = 1<<56 - 1 // The highest byte of the header has the padding.
	recordFieldsBytes = 13        // At most this many bytes of a walpb.Record come before its data.
)

// tornTail is what a power cut has left of the last write to the log. That write was never synced, so nothing
// has been acknowledged for it.
type tornTail struct {
	path    string
	offset  int64
	content []byte
}

// checkLogAfterCrash is checkLog, but it clears a torn tail that makes the check fail. If the check still fails,
// the tail is put back.
//
// etcd recognizes a torn record only if it lacks a whole sector. If the write ended inside the record's last
// sector, etcd takes the log for corrupt.
func checkLogAfterCrash(dir string, db *dataState) error {
	damage := checkLog(dir, db)
	if !errors.Is(damage, walpb.ErrCRCMismatch) && !errors.Is(damage, proto.Error) {
		return damage
	}
	tail, err := clearTornTail(dir)
	if err != nil {
		return errors.Join(damage, err)
	}
	if tail == nil {
		return damage
	}
	if damage := checkLog(dir, db); damage != nil {
		return errors.Join(damage, tail.overwrite(tail.content))
	}
	return nil
}

// clearTornTail writes zeros over the torn tail of the log in dir, and returns it. It returns nil if there is none.
func clearTornTail(dir string) (*tornTail, error) {
	logs, err := logFiles(dir)
	if err != nil {
		return nil, err
	}
	if len(logs) == 0 {
		return nil, nil
	}
	tail, err := findTornTail(slices.Max(logs))
	if tail == nil {
		return nil, err
	}
	return tail, tail.overwrite(make([]byte, len(tail.content)))
}

// overwrite replaces the tail in its file. It fails while a member has the log open.
func (t *tornTail) overwrite(content []byte) error {
	log, err := fileutil.TryLockFile(t.path, os.O_RDWR, fileutil.PrivateFileMode)
	if err != nil {
		return err
	}
	_, err = log.WriteAt(content, t.offset)
	return errors.Join(err, log.Sync(), log.Close())
}

// findTornTail returns the torn tail of the log's last file, or nil.
func findTornTail(path string) (*tornTail, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // It was only read.

	offset, stopped := decodeAll(file)
	rest, err := io.ReadAll(io.NewSectionReader(file, offset, math.MaxInt64))
	if err != nil {
		return nil, err
	}
	lacksSector := errors.Is(stopped, io.ErrUnexpectedEOF)
	if !lacksSector && !isCutRecord(rest) {
		return nil, nil
	}
	return &tornTail{path: path, offset: offset, content: bytes.TrimRight(rest, "\x00")}, nil
}

// decodeAll returns the offset in a log file at which decoding stops, and the reason.
func decodeAll(file *os.File) (int64, error) {
	decoder := wal.NewDecoder(fileutil.NewFileReader(file))
	for {
		var record walpb.Record
		if err := decoder.Decode(&record); err != nil {
			return decoder.LastOffset(), err
		}
		if record.GetType() == wal.CrcType { // The checksum continues from the previous file.
			decoder.UpdateCRC(record.GetCrc())
		}
	}
}

// isCutRecord reports whether the rest of a log file is the beginning of one record, followed only by zeros.
func isCutRecord(rest []byte) bool {
	if len(rest) < recordHeaderBytes {
		return false
	}
	length := binary.LittleEndian.Uint64(rest) & recordLengthMask
	body := rest[recordHeaderBytes:]
	written := uint64(len(bytes.TrimRight(body, "\x00")))
	if written >= length || length > uint64(len(body)) {
		return false
	}
	if written <= recordFieldsBytes {
		return true
	}
	// The header has no checksum. If damage has raised its length, whole records would pass for one that is cut,
	// so the length of the record's data must agree with it.
	var record walpb.Record
	if err := proto.Unmarshal(body[:length], &record); err != nil {
		return false
	}
	return len(record.ProtoReflect().GetUnknown()) == 0
}
