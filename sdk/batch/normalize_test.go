package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"reflect"
	"testing"
)

// oddRecord is a record in the forms that Kafka accepts and Validate does not.
type oddRecord struct {
	attributes  byte
	time, place int64 // The deltas.
	padded      bool  // The time delta is longer than it needs to be.
}

// oddBatch returns a batch of producer 7 whose first time is 1000 and whose latest time is -1.
func oddBatch(records ...oddRecord) []byte {
	b := make([]byte, HeaderSize)
	for _, r := range records {
		body := binary.AppendVarint([]byte{r.attributes}, r.time)
		if r.padded {
			body[len(body)-1] |= 0x80
			body = append(body, 0)
		}
		body = appendBytes(appendBytes(binary.AppendVarint(body, r.place), nil), []byte("value"))
		body = appendBytes(appendBytes(binary.AppendVarint(body, 1), []byte("name")), []byte{})
		b = appendBytes(b, body)
	}
	fillHeader(b, None, &Builder{count: len(records), first: 1000, maxTime: -1})
	SetProducer(b, Producer{7, 1, 5})
	return b
}

func withProducer(b []byte, p Producer) []byte {
	SetProducer(b, p)
	return b
}

func withByte(b []byte, at int, value byte) []byte {
	b[at] = value
	return reseal(b)
}

func TestNormalizeAcceptsWhatKafkaAccepts(t *testing.T) {
	usual := func() []byte {
		return oddBatch(oddRecord{}, oddRecord{time: 9, place: 1}, oddRecord{time: -3, place: 2})
	}
	times, seven := []int64{1000, 1009, 997}, Producer{7, 1, 5}
	codecs := packers()
	none := codecs["gzip"]
	none.c, none.pack = None, bytes.Clone
	codecs["none"] = none
	for name, c := range map[string]struct {
		sent      []byte
		times     []int64
		producer  Producer
		reencoded bool
	}{
		"no latest time":              {usual(), times, seven, false},
		"a latest time in the future": {withByte(usual(), 35, 1), times, seven, false},
		"no id, but a sequence":       {withProducer(usual(), Producer{-1, 0, 0}), times, NoProducer(), false},
		"an id without an epoch":      {withProducer(usual(), Producer{3, -1, 0}), times, NoProducer(), false},
		"unused attributes":           {withByte(usual(), 21, 0x80), times, seven, false},
		"a first delta":               {oddBatch(oddRecord{time: 5}, oddRecord{place: 1}), []int64{1005, 1000}, seven, true},
		"wrong offset deltas":         {oddBatch(oddRecord{place: 4}, oddRecord{place: 4}), []int64{1000, 1000}, seven, true},
		"record attributes":           {oddBatch(oddRecord{attributes: 1}), []int64{1000}, seven, true},
		"a padded number":             {oddBatch(oddRecord{}, oddRecord{time: 2, place: 1, padded: true}), []int64{1000, 1002}, seven, true},
	} {
		for codecName, codec := range codecs {
			t.Run(name+"/"+codecName, func(t *testing.T) {
				sent := withByte(recompress(c.sent, codec.c, codec.pack), 21, c.sent[21])
				body := bytes.Clone(sent[HeaderSize:])
				got, info, err := new(Codec).Normalize(sent, 0)
				if err != nil {
					t.Fatal(err)
				}
				if valid, err := new(Codec).Validate(got, 0); err != nil || valid != info || info.Producer != c.producer {
					t.Fatalf("Validate = %+v, %v, want %+v with producer %v", valid, err, info, c.producer)
				}
				if inPlace := &got[0] == &sent[0] && bytes.Equal(got[HeaderSize:], body); inPlace == c.reencoded {
					t.Errorf("corrected in place = %v, want %v", inPlace, !c.reencoded)
				}
				if info.Compression == Zstd && codec.c != Zstd {
					t.Error("the batch became zstd, which its producer's consumers may not read")
				}
				var want []Record
				for i, at := range c.times {
					want = append(want, Record{Value: []byte("value"), Headers: []Header{{"name", []byte{}}}, Time: at, Offset: int64(i)})
				}
				if records := collect(t, got); !reflect.DeepEqual(records, want) {
					t.Errorf("records = %+v, want %+v", records, want)
				}
			})
		}
	}
}

func TestNormalizeRefuses(t *testing.T) {
	one := func() []byte { return oddBatch(oddRecord{}) }
	damaged := one()
	damaged[HeaderSize+8] ^= 1
	for name, c := range map[string]struct {
		sent     []byte
		maxValue int
		want     error
	}{
		"nothing":                  {nil, 0, ErrInvalid},
		"two batches":              {append(one(), one()...), 0, ErrInvalid},
		"an old format":            {withByte(one(), 16, 1), 0, ErrInvalid},
		"a flipped bit":            {damaged, 0, ErrChecksum},
		"a transaction":            {withByte(one(), 22, transactionalBit), 0, ErrTransactional},
		"a control batch":          {withByte(one(), 22, controlBit), 0, ErrInvalid},
		"an unknown codec":         {withByte(one(), 22, 5), 0, ErrCompression},
		"a wrong last offset":      {withByte(one(), 26, 1), 0, ErrInvalid},
		"an id without a sequence": {withProducer(one(), Producer{1, 0, -1}), 0, ErrInvalid},
		"bytes after the records":  {reseal(append(one(), 0)), 0, ErrInvalid},
		"a record that is cut":     {reseal(one()[:HeaderSize+10]), 0, ErrInvalid},
		"a time that overflows":    {oddBatch(oddRecord{time: math.MaxInt64}), 0, ErrInvalid},
		"a large value":            {one(), 4, ErrTooLarge},
	} {
		if _, _, err := new(Codec).Normalize(c.sent, c.maxValue); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestNormalizeAllocatesNothingForAUsualBatch(t *testing.T) {
	var codec Codec
	b := encode(t, samples(), None, NoProducer())
	if n := testing.AllocsPerRun(10, func() { _, _, _ = codec.Normalize(b, 0) }); n != 0 {
		t.Errorf("got %v allocations, want 0", n)
	}
}

// Every result is valid, and a valid batch stays as it is.
func FuzzNormalize(f *testing.F) {
	odd := oddBatch(oddRecord{time: 5, padded: true}, oddRecord{attributes: 1})
	f.Add(odd)
	f.Add(encode(f, samples(), None, Producer{1, 2, 3}))
	for _, p := range packers() {
		f.Add(recompress(odd, p.c, p.pack))
	}
	var codec Codec
	f.Fuzz(func(t *testing.T, b []byte) {
		if b = bytes.Clone(b); len(b) >= HeaderSize {
			reseal(b)
		}
		_, invalid := codec.Validate(b, 0)
		got, info, err := codec.Normalize(bytes.Clone(b), 0)
		if invalid == nil && !bytes.Equal(got, b) {
			t.Fatalf("a valid batch became %x, %v", got, err)
		}
		if err != nil {
			if !errors.Is(err, ErrInvalid) {
				t.Fatalf("got %v, want an ErrInvalid", err)
			}
			return
		}
		if valid, err := codec.Validate(got, 0); err != nil || valid != info {
			t.Fatalf("Validate of the result = %+v, %v, want %+v", valid, err, info)
		}
	})
}
