package batch

import "testing"

// Around each border of two classes: what is put serves only sizes that it has room for, and
// what is made goes back to the class that it was made for.
func TestPoolClasses(t *testing.T) {
	memory := make([]byte, 2<<mostPooled)
	for power := 1 << (leastPooled - 1); power <= 1<<mostPooled; power *= 2 {
		for border := power; border < 2*power && border <= 1<<mostPooled; border += power / steps {
			var p Pool
			for _, n := range []int{border, border + 1} {
				p.Put(memory[: 0 : n-1])
				b := p.Get(n)
				if len(b) != n || cap(b) > n+n/steps {
					t.Fatalf("asked for %d bytes: got %d of %d", n, len(b), cap(b))
				}
				if n > 1<<leastPooled && n <= 1<<mostPooled && class(cap(b)) != class(n-1)+1 {
					t.Fatalf("%d bytes for %d would go back to another class", cap(b), n)
				}
			}
		}
	}
}

func TestLoanGivesBackOnceAndNothingForgiven(t *testing.T) {
	l, again := Loan{Pool: new(Pool)}, 0
	get := func() *byte { return &l.Get(10_000)[0] }
	for range 100 { // a pool may drop anything
		kept := get()
		l.Forgive()
		returned := get()
		l.Return()
		l.Return()
		a, b := get(), get()
		if a == kept || b == kept || a == b {
			t.Fatal("a buffer has two users")
		}
		if a == returned {
			again++
		}
	}
	if again == 0 {
		t.Error("no buffer was used again")
	}
}

func TestSharedGoesBackWithItsLastUser(t *testing.T) {
	(*Shared)(nil).Hold().Release()
	p, again := new(Pool), 0
	for range 100 { // a pool may drop anything
		b := p.Get(300)
		s := p.Share(b)
		if s.Hold().Release(); &p.Get(300)[0] == &b[0] {
			t.Fatal("a buffer went back while it had a user")
		}
		if s.Release(); &p.Get(300)[0] == &b[0] {
			again++
		}
	}
	if again == 0 {
		t.Error("no buffer was used again")
	}
}

func TestBorrowTakesLessThanTwiceTheSize(t *testing.T) {
	again := 0
	for range 100 { // a pool may drop anything
		var p Pool
		p.Put(make([]byte, 64<<10))
		if cap(p.Borrow(32<<10)) == 64<<10 || cap(p.Get(33<<10)) == 64<<10 {
			t.Fatal("a buffer served what is too small for it")
		}
		if b := p.Borrow(33 << 10); len(b) == 33<<10 && cap(b) == 64<<10 {
			again++
		}
	}
	if again == 0 {
		t.Error("no larger buffer served")
	}
}

func TestALargeBorrowTakesAtMostOneAndAHalfTimesTheSize(t *testing.T) {
	memory, again := make([]byte, 1<<mostPooled), 0
	for range 100 { // A pool may drop anything.
		var p Pool
		p.Put(memory[: 0 : 832<<10])
		p.Put(memory[: 0 : 768<<10])
		if cap(p.Borrow(512<<10+1)) == 768<<10 {
			again++
		}
		if got := cap(p.Borrow(512<<10 + 1)); got > 768<<10 {
			t.Fatalf("a buffer of %d bytes served for 512 KiB", got)
		}
		if again > 0 {
			break
		}
	}
	if again == 0 {
		t.Error("no larger buffer served")
	}
	if got := len(new(Pool).Borrow(len(memory))); got != len(memory) { // No class follows this one.
		t.Errorf("got %d bytes, want %d", got, len(memory))
	}
}
