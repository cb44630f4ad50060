package kafka

import (
	"encoding/binary"
	"math"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxElements bounds the array elements of one request. It allows a request for 100,000 topics
// with one partition each.
const maxElements = 250_000

// maxString is the length of the longest string, as in Kafka.
const maxString = math.MaxInt16

// replicaStateTag is the only tag that kmsg decodes into an object, which has tags of its own.
const replicaStateTag = 1

// shapes describes the layout of each request, in the versions that the server accepts.
//
// Package kmsg allocates an array as soon as it has read the length, which it only compares with
// the bytes that are left. A request could so take hundreds of times its size. The server
// therefore counts the elements, and charges their memory, before it decodes a request.
//
// A number is a field of that many bytes, s is a string and b is a byte array. "[ ]" is an array of
// objects, and "( )" an array of plain values. "@3+" or "@2-4" restricts a field to some versions.
var shapes = map[kmsg.Key]string{
	kmsg.Produce:                 "s@3+ 2 4 [ s@0-12 16@13+ [ 4 b ] ]",
	kmsg.Fetch:                   "4@0-14 4 4 4 1 8@7+ [ s@0-12 16@13+ [ 4 4@9+ 8 4@12+ 8@5+ 4 ] ] [@7+ s@0-12 16@13+ ( 4 ) ] s@11+",
	kmsg.ListOffsets:             "4 1@2+ [ s [ 4 4@4+ 8 ] ] 4@10+",
	kmsg.Metadata:                "[ 16@10+ s ] 1@4+ 1@8-10 1@8+",
	kmsg.OffsetCommit:            "s 4 s s@7+ 8@2-4 [ s@0-9 16@10+ [ 4 8 4@6+ s ] ]",
	kmsg.OffsetFetch:             "s@0-7 [@0-7 s ( 4 ) ] [@8+ s s@9+ 4@9+ [ s@0-9 16@10+ ( 4 ) ] ] 1@7+",
	kmsg.FindCoordinator:         "s@0-3 1@1+ (@4+ s )",
	kmsg.JoinGroup:               "s 4 4@1+ s s@5+ s [ s b ] s@8+",
	kmsg.Heartbeat:               "s 4 s s@3+",
	kmsg.LeaveGroup:              "s s@0-2 [@3+ s s s@5+ ]",
	kmsg.SyncGroup:               "s 4 s s@3+ s@5+ s@5+ [ s b ]",
	kmsg.DescribeGroups:          "( s ) 1@3+",
	kmsg.ListGroups:              "(@4+ s ) (@5+ s )",
	kmsg.SASLHandshake:           "s",
	kmsg.ApiVersions:             "s@3+ s@3+",
	kmsg.CreateTopics:            "[ s 4 2 [ 4 ( 4 ) ] [ s s ] ] 4 1@1+",
	kmsg.DeleteTopics:            "(@0-5 s ) [@6+ s 16 ] 4",
	kmsg.DeleteRecords:           "[ s [ 4 8 ] ] 4",
	kmsg.InitProducerID:          "s 4 10@3+",
	kmsg.OffsetForLeaderEpoch:    "4@3+ [ s [ 4 4 4 ] ]",
	kmsg.DescribeConfigs:         "[ 1 s ( s ) ] 1@1+ 1@3+",
	kmsg.AlterConfigs:            "[ 1 s [ s s ] ] 1",
	kmsg.DescribeLogDirs:         "[ s ( 4 ) ]",
	kmsg.SASLAuthenticate:        "b",
	kmsg.CreatePartitions:        "[ s 4 [ ( 4 ) ] ] 4 1",
	kmsg.DeleteGroups:            "( s )",
	kmsg.IncrementalAlterConfigs: "[ 1 s [ s 1 s ] ] 1",
	kmsg.OffsetDelete:            "s [ s [ 4 ] ]",
	kmsg.DescribeCluster:         "1 1@1+ 1@2+",
	kmsg.ConsumerGroupHeartbeat:  "s s 4 s s 4 ( s ) s@1+ s [ 16 ( 4 ) ]",
	kmsg.ConsumerGroupDescribe:   "( s ) 1",
	kmsg.DescribeACLs:            "1 s 1 s s 2",
	kmsg.DescribeClientQuotas:    "[ s 1 s ] 1",
	kmsg.ElectLeaders:            "1@1+ [ s ( 4 ) ] 4",
	kmsg.AddPartitionsToTxn:      "s@0-3 10@0-3 [@0-3 s ( 4 ) ] [@4+ s 11 [ s ( 4 ) ] ]",
	kmsg.TxnOffsetCommit:         "s s 10 4@3+ s@3+ s@3+ [ s [ 12 4@2+ s ] ]",
	kmsg.DescribeProducers:       "[ s ( 4 ) ]",
	kmsg.DescribeTransactions:    "( s )",
	kmsg.AddOffsetsToTxn:         "s 10 s",
	kmsg.EndTxn:                  "s 11",
	kmsg.ListTransactions:        "( s ) ( 8 ) 8@1+ s@2+",

	kmsg.ListPartitionReassignments: "4 [ s ( 4 ) ]",

	// These are only refused.
	kmsg.CreateACLs:                "[ 1 s 1@1+ s s 2 ]",
	kmsg.DeleteACLs:                "[ 1 s 1@1+ s s 2 ]",
	kmsg.AlterClientQuotas:         "[ [ s s ] [ s 9 ] ] 1",
	kmsg.AlterUserSCRAMCredentials: "[ s 1 ] [ s 5 b b ]",
}

// field is one field of a shape.
type field struct {
	kind     byte // 's', 'b', '[', '(', or a digit for a fixed size.
	size     int
	min, max int16
	element  []field
}

func parseShape(text string) []field {
	words := strings.Fields(text)
	return parseFields(&words)
}

// parseFields consumes words up to the end of the enclosing array.
func parseFields(words *[]string) (fields []field) {
	number := func(s string) int {
		n, _ := strconv.Atoi(s) // A missing number is 0.
		return n
	}
	for len(*words) > 0 {
		kind, versions, _ := strings.Cut((*words)[0], "@")
		*words = (*words)[1:]
		first, last, bounded := strings.Cut(strings.TrimSuffix(versions, "+"), "-")
		f := field{kind: kind[0], size: number(kind), min: int16(number(first)), max: math.MaxInt16}
		if bounded {
			f.max = int16(number(last))
		}
		switch f.kind {
		case ']', ')':
			return fields
		case '[', '(':
			f.element = parseFields(words)
		}
		fields = append(fields, f)
	}
	return fields
}

// scanner walks a request without allocating. After an error it consumes nothing.
type scanner struct {
	rest     []byte
	version  int16
	flexible bool

	elements int
	text     int // The bytes of all strings, which decoding copies.
	err      error
}

func (s *scanner) object(fields []field) {
	s.fields(fields)
	s.tags()
}

func (s *scanner) fields(fields []field) {
	for i := range fields {
		switch f := &fields[i]; {
		case s.version < f.min || s.version > f.max:
		case f.kind == 's':
			n := len(s.bytes(2))
			if s.text += n; n > maxString {
				s.err = closef(reasonTooLarge, "the request has a string of more than %d bytes", maxString)
			}
		case f.kind == 'b':
			s.bytes(4)
		case f.kind == '[' || f.kind == '(':
			n := s.length(4)
			for s.count(n); n > 0 && s.err == nil; n-- {
				if s.fields(f.element); f.kind == '[' {
					s.tags()
				}
			}
		default:
			s.take(f.size)
		}
	}
}

func (s *scanner) tags() {
	if !s.flexible {
		return
	}
	n := s.uvarint()
	for s.count(n); n > 0 && s.err == nil; n-- {
		s.count(1) // A tag counts twice, because it is decoded into a map.
		key := s.uvarint()
		if value := s.take(s.uvarint()); key == replicaStateTag {
			s.count(len(value))
		}
	}
}

func (s *scanner) count(n int) {
	if s.err == nil && n > maxElements-s.elements {
		s.err = closef(reasonTooLarge, "the request has more than %d elements", maxElements)
	}
	if s.err == nil {
		s.elements += n
	}
}

// bytes reads a string or a byte array.
func (s *scanner) bytes(width int) []byte { return s.take(s.length(width)) }

// length reads a length, which has width bytes in versions that are not flexible. Null counts as 0.
func (s *scanner) length(width int) int {
	if s.flexible {
		return max(s.uvarint()-1, 0)
	}
	switch b := s.take(width); len(b) {
	case 2:
		return max(int(int16(binary.BigEndian.Uint16(b))), 0)
	case 4:
		return max(int(int32(binary.BigEndian.Uint32(b))), 0)
	}
	return 0
}

func (s *scanner) uvarint() int {
	v, n := binary.Uvarint(s.rest)
	if s.err == nil && (n <= 0 || v > math.MaxInt32) {
		s.err = errMalformed
	}
	if s.take(n); s.err != nil {
		return 0
	}
	return int(v)
}

func (s *scanner) take(n int) (b []byte) {
	if s.err == nil && n > len(s.rest) {
		s.err = errMalformed
	}
	if s.err == nil {
		b, s.rest = s.rest[:n], s.rest[n:]
	}
	return b
}
