package peer

import "testing"

func TestPostedMessagesOvertakeNone(t *testing.T) {
	l, wire := newLane(), ""
	post := func(m Message) bool {
		short := len(m.Body) == 1
		if short {
			wire += string(m.Body)
		}
		return short
	}
	add := func(s string) { l.add(Message{Body: []byte(s)}) }
	send := func(list []Message) {
		for _, m := range list {
			wire += string(m.Body)
		}
	}
	before := l.serve(func() {}, post)
	turn := l.serve(func() {}, post)
	add("a")
	add("bb")
	add("c") // behind one that waits
	list := l.take(turn)
	l.take(before) // the writer of a stream that has not ended yet
	add("d")       // behind those that are being sent
	<-l.wake
	if len(l.take(before)) > 0 || len(l.wake) == 0 {
		t.Error("a stream that was replaced took a message, or the wake-up for it")
	}
	for ; len(list) > 0; list = l.take(turn) {
		send(list)
	}
	if add("e"); wire != "abbcde" {
		t.Errorf("sent %q", wire)
	}
}
