package ttlcache

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

const ttl = time.Minute

// wantValue checks the value of a key. A want of 0 means that the key is missing.
func wantValue(t *testing.T, c *Cache[string, int], key string, want int) {
	t.Helper()
	if got, ok := c.Get(key); got != want || ok != (want != 0) {
		t.Errorf("Get(%q) = %d, %t; want %d, %t", key, got, ok, want, want != 0)
	}
}

func TestCacheAgreesWithAMapOfDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, keys := rand.New(rand.NewPCG(1, 2)), []string{"a", "b", "c"}
		c := New[string, int](ttl, 2*len(keys))
		values, deadlines := map[string]int{}, map[string]time.Time{}
		for step := 1; step <= 5000 && !t.Failed(); step++ {
			key := keys[r.IntN(len(keys))]
			switch op := r.IntN(20); {
			case op < 5:
				c.Put(key, step)
				values[key], deadlines[key] = step, time.Now().Add(ttl)
			case op < 8:
				if got, ok := c.Keep(key); got != values[key] || ok != (values[key] != 0) {
					t.Errorf("Keep(%q) = %d, %t; want %d", key, got, ok, values[key])
				}
				deadlines[key] = time.Now().Add(ttl)
			case op < 10:
				c.Delete(key)
				delete(values, key)
			case op < 12:
				c.Prune()
			case op < 13:
				c.Clear()
				clear(values)
			default:
				time.Sleep(ttl / 4)
			}
			for _, key := range keys {
				if !time.Now().Before(deadlines[key]) {
					delete(values, key)
				}
				wantValue(t, c, key, values[key])
			}
		}
	})
}

func TestAGenerationStaysWithinTheCapacity(t *testing.T) {
	c := New[string, int](time.Hour, 4)
	for i := 1; i <= 20; i++ {
		c.Put(fmt.Sprint(i), i)
		wantValue(t, c, fmt.Sprint(i), i)
		if len(c.current) > 4 {
			t.Fatalf("%d entries after %d puts, want at most 4", len(c.current), i)
		}
	}
}

func TestPruneFreesExpiredEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New[string, int](ttl, 4)
		c.Put("a", 1)
		for range 2 {
			time.Sleep(ttl)
			c.Prune()
		}
		if c.current != nil || c.previous != nil {
			t.Errorf("generations = %v and %v, want both freed", c.current, c.previous)
		}
	})
}

func TestOverflowDoesNotRestoreAReplacedValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New[string, int](ttl, 2)
		c.Prune() // The first generation begins.
		time.Sleep(ttl / 2)
		c.Put("replaced", 1)
		c.Put("kept", 2)
		time.Sleep(ttl / 2)
		c.Put("replaced", 3) // The second generation begins.
		c.Put("fills", 4)
		c.Put("overflows", 5)
		wantValue(t, c, "replaced", 0)
		wantValue(t, c, "kept", 2)
	})
}
