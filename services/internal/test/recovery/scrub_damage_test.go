package recovery_test

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// row says what damage to one kind of object may cost.
type row struct {
	records  bool // It costs the records that only this object holds, and the state in it.
	snapshot bool // It costs its snapshot.
	unused   bool // Nothing reads it while the other objects are sound.
}

// rows must have every kind of object. The cluster repairs the others by itself.
var rows = map[string]row{
	"claim":               {},
	"level marker":        {},
	"journal checkpoint":  {},
	"journal entry":       {},
	"manifest":            {},
	"manifest index":      {},
	"segment":             {records: true},
	"uploaded pack":       {records: true},
	"rewritten pack":      {records: true},
	"index part":          {},
	"draft root":          {unused: true},
	"root":                {},
	"snapshot descriptor": {},
	"snapshot part":       {snapshot: true},
	"tombstone":           {},
	"tombstone batch":     {},
	"folded tombstones":   {},
}

func TestDamageToEveryKindOfObject(t *testing.T) {
	for _, kind := range nodetest.ObjectKinds() {
		row, ok := rows[kind]
		if !ok {
			t.Errorf("the table has no row for the kind %q", kind)
		}
		places := []string{"last"}
		if row.records && kind != "rewritten pack" { // The fixture has one of those.
			places = nodetest.Sized([]string{"first", "middle", "last"}, []string{"middle"})
		}
		for _, harm := range nodetest.Sized([]nodetest.Harm{nodetest.Missing, nodetest.Truncated, nodetest.Flipped}, []nodetest.Harm{nodetest.Flipped}) {
			for _, place := range places {
				t.Run(fmt.Sprintf("%s/%s/%s", kind, harm, place), func(t *testing.T) {
					t.Parallel()
					nodetest.Run(t, options(), func(t *testing.T, c *nodetest.Cluster) {
						f := newFixture(t, c)
						key := f.pick(kind, place)
						f.damage(harm, key)
						f.checkFsck(key, harm != nodetest.Missing && !row.unused)
						f.checkRestores()
						if kind == "claim" && harm == nodetest.Missing {
							f.adoptBucket()
						}
						f.checkCluster(row)
					})
				})
			}
		}
	}
}

// Each pair removes what the other object would be rebuilt from, or found by.
func TestDamageToTwoObjects(t *testing.T) {
	for _, kinds := range [][2]string{
		{"index part", "rewritten pack"}, {"root", "draft root"}, {"root", "level marker"}, {"manifest", "manifest index"},
		{"manifest", "segment"}, {"tombstone", "snapshot part"},
	} {
		t.Run(kinds[0]+" and "+kinds[1], func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, options(), func(t *testing.T, c *nodetest.Cluster) {
				f := newFixture(t, c)
				f.damage(nodetest.Missing, f.pick(kinds[0], "last"), f.pick(kinds[1], "middle"))
				f.checkRestores()
				f.checkCluster(rows[kinds[1]])
			})
		})
	}
}

func options() nodetest.Options {
	return nodetest.Options{
		Flags: []string{"--shared-below=4KiB", "--hibernate-after=5s", "--sweep-interval=2s", "--sweep-grace=5s", "--cache-disk=0"},
		Tune: func(_ *nodetest.Node, o *node.Options) {
			o.TuneStore = func(o *tiering.Options) { o.Twins.ManifestWidth = 4 }
		},
	}
}

// fixture is a stopped cluster whose bucket has every kind of object.
type fixture struct {
	t       *testing.T
	c       *nodetest.Cluster
	values  map[meta.ShardID][]string
	objects map[string][]byte // before the damage
	exposed map[string]bool   // the values that only damaged objects hold
	lost    bool              // some of them are certainly gone
}

func newFixture(t *testing.T, c *nodetest.Cluster) *fixture {
	f := &fixture{t: t, c: c, values: map[meta.ShardID][]string{}, exposed: map[string]bool{}}
	write := func(id meta.ShardID, count, size int) {
		for range count {
			value := fmt.Sprintf("<%s %d>", id.Stream, len(f.values[id])) + strings.Repeat(".", size)
			c.Archive(id, value)
			f.values[id] = append(f.values[id], value)
		}
	}
	big, small, busy, gone := c.Create("t/big", 1)[0], c.Create("t/small", 1)[0], c.Create("t/busy", 1)[0], c.Create("t/gone", 1)[0]
	write(big, 6, 5000)
	write(small, 5, 500)
	write(busy, 5, 500)
	c.AwaitHibernation(big, small)
	c.Advance(40 * time.Second) // The compactor rewrites the packs, and deletes the old ones.
	resume := c.PauseJob(job.Compactor)
	defer resume()
	write(busy, 3, 1500)
	c.Archive(gone, "deleted")
	c.Delete(gone)
	for number := range uint32(2) { // A batch and a folded file.
		set := tiering.NewTombstoneSet(tiering.TombstoneFile{Number: number}, []meta.Tombstone{{Stream: gone.Stream, Through: 1}})
		c.Must(set.Put(t.Context(), c.Any().Store))
	}
	_, err := c.Any().SDK().UpdateStream(t.Context(), "t/busy", &sdk.StreamSettings{MaxRecordBytes: new(uint64(9999))}, 0, 0)
	f.c.Must(err)
	write(busy, 1, 1500)
	c.Snapshot()
	c.Kill()
	f.objects, err = nodetest.Objects(t.Context(), c.Bucket)
	f.c.Must(err)
	return f
}

func (f *fixture) pick(kind, place string) string {
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(f.objects)), func(key string) bool { return nodetest.KindOf(key) != kind })
	if len(keys) == 0 {
		f.t.Fatalf("the fixture has no %s: make it write one", kind)
	}
	return keys[map[string]int{"first": 0, "middle": len(keys) / 2, "last": len(keys) - 1}[place]]
}

func (f *fixture) damage(harm nodetest.Harm, keys ...string) {
	for _, key := range keys {
		f.c.Must(harm.Apply(f.t.Context(), f.c.Bucket, key))
	}
	left, err := nodetest.Objects(f.t.Context(), f.c.Bucket)
	f.c.Must(err)
	for _, value := range slices.Concat(slices.Collect(maps.Values(f.values))...) {
		var holders []string
		for key, data := range left {
			if bytes.Contains(data, []byte(value)) {
				holders = append(holders, key)
			}
		}
		f.lost = f.lost || len(holders) == 0
		f.exposed[value] = !slices.ContainsFunc(holders, func(key string) bool { return !slices.Contains(keys, key) })
	}
}

func (f *fixture) checkFsck(key string, named bool) {
	faults := nodetest.Faults(f.t, f.c.Bucket)
	if f.lost && len(faults) == 0 || named && !slices.ContainsFunc(faults, func(x tiering.Finding) bool { return x.Key == key }) {
		f.t.Errorf("fsck finds %+v, want %s", faults, key)
	}
	f.checkNames(fmt.Sprint(faults))
}

var objectName = regexp.MustCompile(`\b(manifests|streams|packs|snapshots)/\S+\.(json|seg|pack|part)\b`)

// checkNames checks that a message names only objects that the bucket has or had.
func (f *fixture) checkNames(message string) {
	f.t.Helper()
	for _, key := range objectName.FindAllString(message, -1) {
		if _, err := f.c.Bucket.Head(f.t.Context(), key); err != nil && f.objects[key] == nil {
			f.t.Errorf("object %s never existed, but is named in %q", key, message)
		}
	}
}

// checkRestores restores a copy of the damaged bucket in place, and the bucket itself into another one.
func (f *fixture) checkRestores() {
	for _, source := range []bucket.Bucket{nil, f.c.Bucket} {
		into := bucket.Bucket(mem.New("other"))
		if source == nil {
			into = nodetest.CloneBucket(f.t, f.c.Bucket)
		}
		c, result := f.c.Restored(into, restore.Options{SourceBucket: source, AcceptLoss: true, Deep: source == nil})
		if f.checkNames(fmt.Sprint(result.Losses)); f.lost && len(result.Losses) == 0 {
			f.t.Errorf("the restore into %s reports no loss", into.Location())
		}
		c.Advance(10 * time.Second)
		f.repair(c)
		counted := int(result.Records)
		if read := f.checkContent(c); read != counted {
			f.t.Errorf("the restore into %s counts %d records, and %d can be read", into.Location(), counted, read)
		}
		c.Kill()
	}
}

// adoptBucket follows the advice of a broker that finds no claim. It cannot tell that the bucket is its own.
func (f *fixture) adoptBucket() {
	n := f.c.Nodes[0]
	err := n.TryStart()
	advice := regexp.MustCompile(`--adopt-bucket \w+`).FindString(fmt.Sprint(err))
	if advice == "" {
		f.t.Fatalf("the start ends with %v, want advice to use --adopt-bucket", err)
	}
	n.Flags = slices.Concat(n.Flags, strings.Fields(advice))
}

// checkCluster uses the damaged cluster, and repairs it if the row allows a loss.
func (f *fixture) checkCluster(r row) {
	c := f.c
	c.Start()
	client := c.Any().SDK()
	for id := range f.values {
		if _, err := read(c, id); err != nil {
			f.checkNames(err.Error())
		}
	}
	c.Archive(c.Create("t/new", 1)[0], "another stream works")
	c.Snapshot()
	c.Advance(30 * time.Second)
	status := c.Health()
	f.checkNames(status.String())
	if f.lost && len(status.GetShards()) == 0 || r.snapshot && len(status.GetProblems()) == 0 {
		f.t.Errorf("the status is {%v}, want it to show the damage", status)
	}
	if r.records || r.snapshot {
		f.repair(c)
		c.Snapshot()
	}
	c.AwaitHealthy()
	for id := range f.values {
		c.Archive(id, "after")
		f.values[id] = append(f.values[id], "after")
	}
	f.checkContent(c)
	if r.records || len(nodetest.Faults(f.t, c.Bucket)) > 0 { // Earlier snapshots name the objects that were replaced.
		snapshots, err := client.Snapshots(c.Context(), "")
		for _, s := range snapshots {
			f.c.Must(cmp.Or(err, client.DeleteSnapshot(c.Context(), s.GetId())))
		}
		c.Advance(time.Minute)
	}
	if faults := nodetest.Faults(f.t, c.Bucket); len(faults) > 0 {
		f.t.Errorf("after the repair, fsck finds %+v", faults)
	}
	c.Kill()
	next, _ := c.Restored(c.Bucket, restore.Options{Deep: true})
	f.checkContent(next)
}

// repair does what "varve cluster repair --yes" does.
func (f *fixture) repair(c *nodetest.Cluster) {
	client := c.Any().SDK()
	found, err := client.DescribeBucket(c.Context())
	f.c.Must(err)
	for _, d := range found.GetDamage() {
		_, err := client.RepairDamage(c.Context(), d, false)
		f.c.Must(err)
	}
}

// checkContent checks the records, the settings and the delete, and returns the number of records.
func (f *fixture) checkContent(c *nodetest.Cluster) (count int) {
	f.t.Helper()
	for id, values := range f.values {
		got, err := read(c, id)
		want := slices.DeleteFunc(slices.Clone(values), func(v string) bool { return f.exposed[v] && !slices.Contains(got, v) })
		if count += len(got); err != nil || !slices.Equal(got, want) {
			f.t.Errorf("in %s, %s has %.14q and the error %v, want %.14q", c.Bucket.Location(), id.Stream, got, err, want)
		}
	}
	client := c.Any().SDK()
	if s, err := client.GetStream(c.Context(), "t/busy"); s.GetSettings().GetMaxRecordBytes() != 9999 {
		f.t.Errorf("the stream is {%v} with the error %v, want its newest settings", s, err)
	}
	if _, err := client.GetStream(c.Context(), "t/gone"); err == nil {
		f.t.Error("the deleted stream has returned")
	}
	return count
}

func read(c *nodetest.Cluster, id meta.ShardID) (values []string, _ error) {
	for record, err := range c.Any().SDK().Read(c.Context(), id.Stream.String(), sdk.FromStart()) {
		if err != nil {
			return values, err
		}
		values = append(values, string(record.Value))
	}
	return values, nil
}
