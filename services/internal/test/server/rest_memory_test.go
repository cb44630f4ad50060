package server_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/services/internal/base/limit/budget"
)

const poolBytes = 2 << 20

// wantHeld checks the bytes that are charged to the pool once all requests wait.
func (f *front) wantHeld(least, most int64) {
	f.t.Helper()
	synctest.Wait()
	if got := f.node.Edge.Memory().Load(); got < least || got > most {
		f.t.Fatalf("the pool holds %d bytes, want %d to %d", got, least, most)
	}
}

func TestStalledReadersHoldBoundedMemoryAndStarveNoOne(t *testing.T) {
	readers := 20
	if testing.Short() {
		readers = 6 // The pool has space for three.
	}
	for _, protocol := range []int{1, 2} {
		for _, live := range []string{"", "&live=long-poll", "&live=sse"} {
			t.Run(fmt.Sprint("HTTP", protocol, live), func(t *testing.T) {
				bubble(t, settings{memory: poolBytes}, func(t *testing.T, _ *world, a *front) {
					if protocol == 2 {
						a.useHTTP2()
					}
					value := strings.Repeat("x", 400<<10)
					a.want(201, "PUT s", value, asText)
					for range readers {
						if response := a.send("GET s?offset=-1"+live, ""); response.StatusCode != http.StatusOK {
							t.Fatalf("status %d behind stalled readers, want 200", response.StatusCode)
						}
						a.wantHeld(int64(len(value)), poolBytes*3/4)
					}
					a.wantBody("s", value)
					a.follow("s?offset=-1").wantData(value)
					a.want(204, "POST s", strings.Repeat("x", 900<<10), asText, "Stream-Closed: true")
					time.Sleep(2 * time.Minute)
					a.wantHeld(0, 0)
				})
			})
		}
	}
}

func TestStalledReadersAtTheTailHoldBoundedMemory(t *testing.T) {
	bubble(t, settings{memory: poolBytes}, func(t *testing.T, _ *world, a *front) {
		value := strings.Repeat("x", 200<<10)
		a.want(201, "PUT busy", "", asText)
		fast := a.follow("busy?offset=now")
		for i := range 12 {
			name := fmt.Sprint("s", i)
			a.want(201, "PUT "+name, "", asText)
			a.follow(name + "?offset=now").event()
			for range 2 {
				a.want(204, "POST "+name, value, asText)
				a.wantHeld(1, poolBytes*3/4)
			}
			a.want(204, "POST busy", value, asText)
			fast.wantData(value)
			fast.event()
		}
		for range 12 {
			fast.event()
		}
		a.wantHeld(0, 0)
	})
}

func TestAReaderThatAdvancesKeepsItsMemory(t *testing.T) {
	bubble(t, settings{memory: poolBytes}, func(t *testing.T, _ *world, a *front) {
		value := strings.Repeat("x", 900<<10)
		a.want(201, "PUT s", value, asText)
		a.want(201, "PUT small", value[:10<<10], asText)
		slow, received := a.send("GET s", ""), make(chan int, 1)
		go func() {
			total, buffer := 0, make([]byte, 16<<10)
			for err := error(nil); err == nil; time.Sleep(100 * time.Millisecond) {
				var n int
				n, err = slow.Body.Read(buffer)
				total += n
			}
			received <- total
		}()
		if a.want(429, "GET s", "").Get("Retry-After") == "" {
			t.Error("status 429 came without Retry-After")
		}
		a.wantBody("small", value[:10<<10])
		if got := <-received; got != len(value) {
			t.Errorf("the slow reader received %d bytes, want %d", got, len(value))
		}
		a.wantBody("s", value)
	})
}

func TestReadersThatWaitForMemoryStillShareOneRead(t *testing.T) {
	bubble(t, settings{memory: poolBytes}, func(t *testing.T, _ *world, a *front) {
		value := strings.Repeat("x", 200<<10)
		a.want(201, "PUT s", "", asText)
		var readers []*eventSource
		for range 20 { // The pool has space for fewer than half of them.
			s := a.follow("s?offset=now")
			s.event()
			readers = append(readers, s)
		}
		synctest.Wait()
		a.want(204, "POST s", value, asText)
		a.wantHeld(poolBytes/2, poolBytes*3/4)
		var reading sync.WaitGroup
		for _, s := range readers {
			reading.Go(func() {
				if name, data := s.event(); data != value {
					t.Errorf("got the event %q with %d bytes, want the %d bytes of data", name, len(data), len(value))
				}
				s.event()
			})
		}
		reading.Wait()
		if own := a.metric("varve_http_chunks_total", "own"); own != 0 {
			t.Errorf("%v readers read for themselves, want all to use the chunk of the feed", own)
		}
	})
}

func TestWithoutMemoryALongPollIsRefusedAndAnEventStreamWaits(t *testing.T) {
	bubble(t, settings{memory: poolBytes}, func(t *testing.T, _ *world, a *front) {
		value, tail := strings.Repeat("x", 100<<10), a.want(201, "PUT s", "", asText).next()
		s := a.follow("s?offset=now")
		s.event()
		var others budget.Share
		a.node.Edge.Memory().TryGrow(&others, poolBytes*3/4, poolBytes)
		defer time.AfterFunc(time.Minute, func() { a.node.Edge.Memory().Release(&others) }).Stop()
		failed := make(chan error, 1)
		time.AfterFunc(time.Second, func() {
			response, err := a.client.Post("http://"+a.node.Address+"/v1/stream/s", "text/plain", strings.NewReader(value))
			if err == nil {
				err = response.Body.Close()
			}
			failed <- err
		})
		a.want(429, "GET s?live=long-poll&offset="+tail, "")
		check(t, <-failed)
		for range 2 {
			if name, _ := s.event(); name != ":" {
				t.Fatalf("a reader without memory got the event %q, want a heartbeat", name)
			}
		}
		s.wantData(value)
	})
}
