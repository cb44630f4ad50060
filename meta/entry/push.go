package entry

import (
	"bytes"
	"fmt"
	"math"

	"github.com/varve-io/varve/meta"
)

// QueuePush says where a queue sends its jobs. It is of format level 4. A push that was removed keeps only its version.
//
//	with headers or a content type: 0x80 0x00 | u16 length, headers | u16 length, content type
//	version | created | overlap end | concurrency | timeout | cluster | incarnation |
//	5 x (u16 length, text): namespace, stream, URL, secret, previous secret
//
// The numbers are unsigned varints in their shortest form, which never begins with those two bytes.
type QueuePush struct {
	Version                    uint64 // It grows with each change, so that the shards of a queue agree on the newest.
	Created, OverlapEnd        meta.Micros
	Concurrency, TimeoutMillis uint32
	// The push is active only in this cluster and stream, so a restore or an undelete pauses it.
	Cluster     meta.Lineage // See [meta.BranchLineage].
	Incarnation meta.Incarnation
	Stream      meta.StreamName

	URL, Secret string
	Previous    string // This secret also signs until OverlapEnd.

	// The following fields are of format level 5.
	Headers     string // A line "Name: value\n" for each. The values are secrets.
	ContentType string

	Creator string // The token that last set the URL, if that is known. It needs the feature "safe-defaults".
}

// pushHasCreator begins a push that has a creator. Like pushHasHeaders, it is no valid start of a version.
const pushHasCreator = "\x81\x00"

// pushHasHeaders begins a push that has the fields of format level 5.
const pushHasHeaders = "\x80\x00"

// String leaves out the URL and the secrets.
func (p QueuePush) String() string { return fmt.Sprint("push version ", p.Version) }

// AppendTo encodes the push at the end of b. The zero value takes no bytes.
func (p QueuePush) AppendTo(b []byte) []byte {
	if p == (QueuePush{}) {
		return b
	}
	if p.Creator != "" {
		b = AppendString16(append(b, pushHasCreator...), p.Creator)
	}
	if p.Headers != "" || p.ContentType != "" {
		b = AppendString16(AppendString16(append(b, pushHasHeaders...), p.Headers), p.ContentType)
	}
	b = appendUvarints(b, p.Version, uint64(p.Created), uint64(p.OverlapEnd), uint64(p.Concurrency), uint64(p.TimeoutMillis), uint64(p.Cluster), uint64(p.Incarnation))
	for _, text := range [...]string{p.Stream.Namespace, p.Stream.Name, p.URL, p.Secret, p.Previous} {
		b = AppendString16(b, text)
	}
	return b
}

// QueuePush reads what [QueuePush.AppendTo] wrote for a push that is not zero.
func (d *Decoder) QueuePush() QueuePush {
	var creator, headers, contentType string
	if bytes.HasPrefix(d.buf, []byte(pushHasCreator)) {
		d.Bytes(len(pushHasCreator))
		creator = d.String16(math.MaxUint16)
		if d.Err() == nil && creator == "" {
			d.Fail("a push announces a creator, and has none")
		}
	}
	if bytes.HasPrefix(d.buf, []byte(pushHasHeaders)) {
		d.Bytes(len(pushHasHeaders))
		headers, contentType = d.String16(math.MaxUint16), d.String16(math.MaxUint16)
		if d.Err() == nil && headers == "" && contentType == "" {
			d.Fail("a push announces headers, and has none")
		}
	}
	p := QueuePush{
		Creator: creator, Headers: headers, ContentType: contentType,
		Version: d.uvarint(math.MaxUint64), Created: meta.Micros(d.uvarint(math.MaxInt64)), OverlapEnd: meta.Micros(d.uvarint(math.MaxInt64)),
		Concurrency: uint32(d.uvarint(math.MaxUint32)), TimeoutMillis: uint32(d.uvarint(math.MaxUint32)),
		Cluster: meta.Lineage(d.uvarint(math.MaxUint64)), Incarnation: meta.Incarnation(d.uvarint(math.MaxUint64)),
	}
	for _, text := range [...]*string{&p.Stream.Namespace, &p.Stream.Name, &p.URL, &p.Secret, &p.Previous} {
		*text = d.String16(math.MaxUint16)
	}
	return p
}
