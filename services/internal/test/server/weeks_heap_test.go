//go:build !race

package server_test

import (
	"math"
	"reflect"
	"regexp"
	"runtime"
	"strings"
	"testing/synctest"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// heapSampleBytes is the average distance between two samples of the heap profile.
const heapSampleBytes = 32 << 10

const modulePath = "github.com/varve-io/varve/"

// surroundings matches the packages of the test and of the simulated disks, catalog and bucket.
var surroundings = regexp.MustCompile(`^` + modulePath + `(services/internal/test/|wal/vfs|meta/memkv|tiering/bucket)`)

// addHeap measures the live heap, without what the surroundings have allocated.
func (f figures) addHeap() {
	runtime.GC()
	runtime.GC() // The second collection empties the pools.
	var records []runtime.MemProfileRecord
	n, ok := runtime.MemProfile(nil, false)
	for !ok {
		records = make([]runtime.MemProfileRecord, 2*n)
		n, ok = runtime.MemProfile(records, false)
	}
	for _, r := range records[:n] {
		if by := allocatingPackage(r.Stack()); r.InUseObjects() > 0 && !surroundings.MatchString(by) {
			sampled := 1 - math.Exp(-float64(r.InUseBytes()/r.InUseObjects())/heapSampleBytes)
			bytes := int(float64(r.InUseBytes()) / sampled)
			f["heap bytes"] += bytes
			f["heap bytes of "+strings.TrimPrefix(by, modulePath)] += bytes
		}
	}
}

// allocatingPackage returns the innermost package of this module in a stack.
func allocatingPackage(stack []uintptr) string {
	for frames := runtime.CallersFrames(stack); ; {
		frame, more := frames.Next()
		if name, ok := strings.CutPrefix(frame.Function, modulePath); ok {
			name, _, _ = strings.Cut(name, ".")
			return modulePath + name
		}
		if !more {
			return "other modules"
		}
	}
}

// addElements counts the elements of the brokers' maps and slices, by the field that holds them. That
// finds leaks which are too small to show in the heap, except in closures and local variables.
func (f figures) addElements(c *nodetest.Cluster) {
	synctest.Wait() // Nothing runs until this goroutine blocks, so no lock is needed.
	counter := elementCounter{f, map[visit]bool{}}
	for _, n := range c.Nodes {
		counter.walk(reflect.ValueOf(n.Parts), "")
	}
}

type elementCounter struct {
	figures figures
	visited map[visit]bool
}

type visit struct {
	address uintptr
	of      reflect.Type
}

func (e elementCounter) walk(v reflect.Value, field string) {
	if kind := v.Kind(); kind == reflect.Pointer || kind == reflect.Map || kind == reflect.Slice {
		at := visit{v.Pointer(), v.Type()}
		if e.visited[at] || kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		e.visited[at] = true
		if kind != reflect.Pointer {
			e.figures["elements of "+field] += v.Len()
		}
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		e.walk(v.Elem(), field)
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			e.walk(v.Index(i), field)
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			e.walk(key, field)
			e.walk(value, field)
		}
	case reflect.Struct:
		e.walkStruct(v, field)
	}
}

func (e elementCounter) walkStruct(v reflect.Value, field string) {
	t := v.Type()
	switch pkg := t.PkgPath(); {
	case pkg == "sync/atomic" && v.CanAddr():
		if load := reflect.NewAt(t, v.Addr().UnsafePointer()).MethodByName("Load"); load.IsValid() {
			e.walk(load.Call(nil)[0], field)
		}
	case pkg == "" || strings.HasPrefix(pkg, modulePath) && !surroundings.MatchString(pkg):
		for i := range t.NumField() {
			if pkg != "" && !strings.Contains(t.Name(), "[") { // A generic container counts toward its owner.
				field = t.String() + "." + t.Field(i).Name
			}
			e.walk(v.Field(i), field)
		}
	}
}
